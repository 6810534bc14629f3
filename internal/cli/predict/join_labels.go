package predict

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/backtestinput"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/node/backtest"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
)

// joinLabels returns rows with the label that the job's label join gives them. It returns rows unchanged if the job has no such join, or if
// they have the label and --labels is not given.
func (q *modelSession) joinLabels(ctx context.Context, r *evaluator.Replay, rows rowset.Set) (rowset.Set, error) {
	if q.Labels == "" && rows.Schema.HasField(r.Spec.Label.Column) {
		return rows, nil
	}
	j, err := q.labelJoin(ctx, r.Spec)
	if err == nil && j == nil && q.Labels != "" {
		err = tidemill.Invalid("--labels is for a model of a cluster whose job has a label join", "leave it out, and give rows with the column "+r.Spec.Label.Column)
	}
	if err != nil || j == nil {
		return rows, err
	}
	labelled, err := backtestinput.JoinLabels(ctx, backtestinput.Options{Labels: q.Labels, Read: q.Read, Target: q.Target, StreamURL: q.StreamURL, Console: q.Console}, j, rows, r.Spec.Time.Zone)
	if err != nil {
		return rows, err
	}
	for _, note := range labelled.Notes {
		r.AddNote("%s", note)
	}
	return rows.Map(labelled.Schema, labelled.Apply), nil
}

// labelJoin returns the label join of the pipe that copies all events to a job's topic, or nil if there is none.
func (q *modelSession) labelJoin(ctx context.Context, s *tidemill.Spec) (*backtest.Join, error) {
	if q.file != nil || s.Stream.Kafka != nil {
		return nil, nil
	}
	c, err := q.Target.Connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	text, err := connect.CallJobService(ctx, c, s.Stream.Topic, c.Jobs.Spec)
	if errors.Is(err, tidemill.ErrNotFound) || (err == nil && !sql.IsInsert([]byte(text))) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	pipe, err := sql.TranslateStoredPipe(text, s.Stream.Topic)
	if err != nil {
		return nil, err
	}
	doc, err := spec.Parse(pipe.YAML, "pipe "+s.Stream.Topic)
	if err != nil || doc.Spec.Where != "" || pipe.Qualify != "" || pipe.Dedup != "" {
		return nil, err
	}
	return backtest.JoinOfPipe(pipe, doc.Spec.Stream.Topic, s.Former), nil
}
