package gate

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/logodds"
)

// This file keeps the predictions behind the served loss of a binary model, in one histogram for each block of rows. They are only
// reported, and affect no decision. Predictions that are not at the label delay are not kept.

// binsPerBlock limits the size of a block's histogram, which is stored with every decision.
const binsPerBlock = 256

// addPrediction adds a row's prediction to the open block. Call it before add, which may close the block. A label and its log loss
// determine the prediction. times is as in Answered.
func (w *recentMeanLosses) addPrediction(row int, losses, labels []float32, times []int64, weight float64) {
	if w.Open.Block == nil {
		w.Open.Block = new(logodds.Block)
	}
	b, positive := w.Open.Block, labels[row] >= 0.5
	b.Predictions.Add(logodds.FromLogLoss(float64(losses[row]), positive), positive, weight)
	b.Predictions.Limit(binsPerBlock)
	if row < len(times) && times[row] != NoTime {
		b.Cover(times[row])
	}
}

// clone returns a copy that further rows do not change.
func (f servedLossState) clone() servedLossState {
	for _, w := range []*recentMeanLosses{&f.Fresh, &f.Delayed, &f.Kept} {
		w.Open.Block = w.Open.Clone()
	}
	return f
}

// ServedPredictions returns the predictions from which the served loss of a binary model comes, oldest first. It returns nil while the
// baseline serves, and if too few rows were scored at the label delay. Further rows do not change the result.
func (s *LineState) ServedPredictions() (blocks []logodds.Block) {
	w, rows := s.servedWindow(), int64(0)
	open := w.Open
	open.Block = open.Clone()
	for _, b := range append(slices.Clip(w.Closed), open) {
		if b.Block != nil && b.Predictions.Rows > 0 {
			own := *b.Block
			own.Stride = b.Span / float64(b.Rows)
			blocks = append(blocks, own)
			rows += b.Predictions.Rows
		}
	}
	if s.Serves == byConstant || rows < minReportRows {
		return nil
	}
	return blocks
}

// ServedPredictions is like that of the Line's state.
func (l *Line) ServedPredictions() []logodds.Block { return l.s.ServedPredictions() }

// servedMetrics returns the average precision and the AUC of the served predictions, followed by the metrics of the job's task. It
// leaves out the first two while the AUC is too uncertain, and returns nil if there are none.
func (l *Line) servedMetrics() *tidemill.TaskMetrics {
	out := &tidemill.TaskMetrics{Baseline: "constant"}
	h := logodds.Join(l.ServedPredictions()...).Predictions
	if CanRank(&h) {
		auc, precision, rate, _ := h.Ranking()
		margin := aucMargin(auc, h.Positives, h.Rows-h.Positives)
		out.Values = []tidemill.TaskMetric{
			{Name: "average_precision", Title: "average precision", Rows: h.Rows, Value: precision, Baseline: rate},
			{Name: "auc", Title: "AUC", Rows: h.Rows, Value: auc, Baseline: 0.5, Low: max(0, auc-margin), High: min(1, auc+margin)},
		}
	}
	own := l.s.Figures.Metrics
	if own == nil && out.Values == nil {
		return nil
	}
	if own != nil {
		out.Baseline = own.Baseline
		for _, v := range own.Values {
			if Lag(l.cfg.Delay) > 0 { // the newest version has answered these rows
				v.Title += ", not at the label delay"
			}
			out.Values = append(out.Values, v)
		}
	}
	return out
}
