package predict

import (
	"context"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/scan"
)

// This file scores rows in this process for a model with incidents. Requests cannot do that: each row must be counted before
// the next is scored.

// errRequestsOnly means that the rows must be sent to a serving node instead.
var errRequestsOnly = errors.New("the rows are sent as independent requests, so bursts among them are not found, and scores can differ from the job's")

// newAnomalyReplay returns a Replay of a version. The error wraps errRequestsOnly if the caller cannot read the version's files.
func (q *modelSession) newAnomalyReplay(ctx context.Context, v tidemill.Version) (*scan.Replay, error) {
	m, err := q.loadVersion(ctx, v)
	switch {
	case err == nil:
	case q.file == nil && ctx.Err() == nil:
		return nil, fmt.Errorf("version %d cannot be read from the object store (%w), so %w", v.Number, err, errRequestsOnly)
	default:
		return nil, err
	}
	q.closers = append(q.closers, m.Close)
	return scan.NewReplay(m), nil
}

func (q *modelSession) loadVersion(ctx context.Context, v tidemill.Version) (*predict.Model, error) {
	if q.file != nil {
		f, err := exported.Open(ctx, q.Model)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return predict.ReadAndLoad(ctx, nil, f.Store, v.Model, v.Number)
	}
	c, err := q.Target.Connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return connect.LoadVersion(ctx, c, v.Model, v.Number)
}

// scoresAsResponse returns scores in the form of a serving node's response.
func scoresAsResponse(scores []scan.Score, first, version int64, names []string) (oipclient.PredictionResponse, error) {
	ans := oipclient.PredictionResponse{Version: version, Outputs: 1}
	for i, s := range scores {
		if !s.Valid {
			return ans, tidemill.Invalid("row %d has a value that the model cannot read", "predict it without --replay to see the column", first+int64(i))
		}
		ans.Predictions = append(ans.Predictions, s.Score)
	}
	for _, name := range names {
		ans.Named = append(ans.Named, scan.Column(scores, name))
	}
	return ans, nil
}

// replayThroughScanner scores the input's rows in the order in which tidemill learn trains them, and passes the scores to q.predicted in
// the input's order.
func (q *modelSession) replayThroughScanner(ctx context.Context, v tidemill.Version, r *evaluator.Replay) error {
	replay, err := q.newAnomalyReplay(ctx, v)
	if err != nil {
		return err
	}
	t, err := q.readTable(ctx, q.replayOptions(ctx, r))
	if err != nil {
		return err
	}
	if t, err = q.joinRequests(ctx, r, t); err != nil {
		return err
	}
	if at := r.Spec.Time.Column; at != "" && !t.HasTimeOf(r.Spec) {
		return tidemill.Invalid("%s has no column %q, and a replay needs the time of each row", "add the column, or leave --replay out", q.name, at)
	}
	order, note, err := t.TimeOrder(ctx, r.Spec)
	if err != nil {
		return err
	}
	if note != "" {
		q.Console.Notef("%s", note)
	}
	defer func() {
		if caveat := replay.Caveat(); caveat != "" {
			q.Console.Notef("%s", caveat)
		}
	}()

	var next int64
	emit := func(batch arrow.RecordBatch, scores []scan.Score) error {
		ans, err := scoresAsResponse(scores, next, v.Number, q.named)
		if err != nil {
			return err
		}
		next += int64(len(scores))
		return q.predicted(file.Chunk{First: next - batch.NumRows(), Rows: batch}, ans)
	}
	return rowset.ComputeInOrder(ctx, t, order, replay.Add, emit)
}

// scoreForEvaluation makes an evaluation score its rows with a Replay.
func (q *modelSession) scoreForEvaluation(ctx context.Context, e *evaluator.Evaluator) error {
	if windowed.KeepsStatePerKey(e.Spec) { // the evaluation has computed the windows already
		e.AddNote("the model has windows, so %v", errRequestsOnly)
		return nil
	}
	replay, err := q.newAnomalyReplay(ctx, e.Version)
	if errors.Is(err, errRequestsOnly) {
		e.AddNote("%v", err)
		return nil
	}
	if err != nil {
		return err
	}
	var next int64
	e.CountsRows = true
	e.Named = func(_ context.Context, batch arrow.RecordBatch, names []string) ([]float32, []arrow.Array, error) {
		scores, err := replay.Add(batch)
		if err != nil {
			return nil, nil, err
		}
		if caveat := replay.Caveat(); caveat != "" && next == 0 {
			e.AddNote("%s", caveat)
		}
		ans, err := scoresAsResponse(scores, next, e.Version.Number, names)
		next += batch.NumRows()
		return ans.Predictions, ans.Named, err
	}
	return nil
}
