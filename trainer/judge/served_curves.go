package judge

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/quality/logodds"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// servedPredictions returns the predictions from which a binary model's served loss comes, or nil, and the time of that
// measurement. If this process does not judge the model, they are those of the newest stored decision. champion may be nil.
func (j *Judge) servedPredictions(ctx context.Context, model string, champion *tidemill.Champion) ([]logodds.Block, time.Time, error) {
	for _, r := range j.activeModelJudges() {
		if blocks := r.report.predictions.Load(); r.model == model && blocks != nil {
			return *blocks, time.Now(), nil
		}
	}
	d, err := registry.ReadDecisionWithServedLoss(ctx, j.cfg.Bucket, model, champion)
	if err != nil || len(d.Line) == 0 {
		return nil, d.At, err
	}
	var state gate.LineState
	err = json.Unmarshal(d.Line, &state)
	return state.ServedPredictions(), d.At, err
}

// evaluateServedPredictions returns the metrics and curves of served predictions, and their alerts over time. The threshold for alerts
// flags about as many rows as are positive, which suits rare and frequent classes alike.
func evaluateServedPredictions(label tidemill.LabelSpec, blocks []logodds.Block) *history.Evaluation {
	all := logodds.Join(blocks...)
	curve := evalmetrics.HistogramCurve(&all.Predictions)
	e := &history.Evaluation{
		Label:  history.Label{Column: label.Column, Type: tidemill.Binary, Positive: evalmetrics.Positive(label)},
		Result: evalmetrics.HistogramResult(label, &all.Predictions),
		Curve:  curve.Thin(curvePoints),
		Served: &history.ServedRows{Delay: label.Delay.String(), First: all.First, Last: all.Last},
	}
	represented := 0.0
	for _, b := range blocks {
		represented += b.Stride * float64(b.Predictions.Rows)
	}
	e.RowsPerDay = evalmetrics.RowsPerDay(represented, all.First, all.Last)
	if share := float64(e.Rows) / represented; share < 0.99 {
		e.Notes = []string{fmt.Sprintf("these rows are a sample of %.2g %%; a backtest scores all rows", 100*share)}
	}
	if !gate.CanRank(&all.Predictions) {
		e.AUC, e.AveragePrecision = nil, nil
		e.Notes = append(e.Notes, "one class has too few rows for an AUC or an average precision")
	}
	at := slices.IndexFunc(curve, func(p evalmetrics.Point) bool { return p.Share >= *e.PositiveRate })
	if at < 0 {
		return e
	}
	e.Served.Threshold = curve[at].At
	for _, b := range joinOverlappingBlocks(blocks) {
		var hits, alerts, total float64
		b.Predictions.Each(func(_, middle, positive, negative float64) {
			total += positive + negative
			if middle >= e.Served.Threshold {
				hits += positive
				alerts += positive + negative
			}
		})
		p := history.AlertPeriod{Last: b.Last, Rows: b.Predictions.Rows, Alerts: int64(math.Round(alerts / total * float64(b.Predictions.Rows)))}
		if alerts > 0 {
			p.Precision = new(hits / alerts)
		}
		e.Served.Periods = append(e.Served.Periods, p)
	}
	return e
}

// joinOverlappingBlocks joins each block with the earlier ones that cover its time, as happens when partitions are scored one after
// another. It also joins a short block, such as the unfinished one, with its predecessor.
func joinOverlappingBlocks(blocks []logodds.Block) (out []logodds.Block) {
	for _, b := range blocks {
		for len(out) > 0 {
			before := out[len(out)-1]
			if b.First/2+b.Last/2 >= before.Last-1 && 2*b.Predictions.Rows >= blocks[0].Predictions.Rows {
				break
			}
			b, out = logodds.Join(before, b), out[:len(out)-1]
		}
		out = append(out, b)
	}
	return out
}
