package predict

import (
	"cmp"
	"context"
	"errors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/backtestinput"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/node/backtest"
)

// readLabels returns the labels that the job's label join gives rows. They are valid until the session is closed. The result is nil if the
// job has no such join, or if the rows have the label and --labels is not given.
func (q *modelSession) readLabels(ctx context.Context, job *tidemill.Spec, rows rowset.Set) (*rowset.Labels, error) {
	if q.Labels == "" && rows.Schema.HasField(job.Label.Column) {
		return nil, nil
	}
	j, err := q.labelJoin(ctx, job)
	if err == nil && j == nil && q.Labels != "" {
		err = tidemill.Invalid("--labels is for a model of a cluster whose job has a label join", "leave it out, and give rows with the column "+job.Label.Column)
	}
	if err != nil || j == nil {
		return nil, err
	}
	from := backtestinput.Options{Labels: q.Labels, Read: q.Read, Target: q.Target, StreamURL: q.StreamURL, Console: q.Console}
	labels, done, err := backtestinput.OpenLabels(ctx, from, j, rows)
	q.closers = append(q.closers, done)
	return labels, err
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
	doc, err := pipe.Parse()
	if err != nil || doc.Spec.Where != "" || pipe.Qualify != "" || pipe.Dedup != "" {
		return nil, err
	}
	doc.Spec.Time.Zone = cmp.Or(doc.Spec.Time.Zone, s.Time.Zone)
	return backtest.JoinOfPipe(pipe, doc.Spec.Stream.Topic, doc.Spec.Time, s.Former), nil
}
