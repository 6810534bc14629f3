package evaluator

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// batchRows is the number of rows that are processed together.
const batchRows = 4096

// An OpenedTopic is an open topic, with its bounds and schema at one moment.
type OpenedTopic struct{ *follow.JobTopic }

// OpenTopic opens a topic by name: the job's own, which may be in Kafka, or another one of the stream. The caller closes OpenedTopic.Topic.
func (r *Replay) OpenTopic(ctx context.Context, name string) (*OpenedTopic, error) {
	l, err := follow.OpenTopicByName(ctx, r.Stream, r.Spec, name)
	if err != nil {
		return nil, err
	}
	return &OpenedTopic{l}, nil
}

// ReplayTopic replays the rows of the job's own topic in the range of cuts [from, to), which must lie within l. Their windowed
// aggregates start from a snapshot of the job. If no snapshot precedes that range, earlier rows fill the aggregates;
// the argument warm limits their number unless it is 0.
func (r *Replay) ReplayTopic(ctx context.Context, l *OpenedTopic, warm int64, from, to tidemill.Cut, f rowset.Visitor) error {
	var cursor *follow.Cursor // where the windows have caught up; nil if there are none
	history := &rowset.History{Topic: r.Table(l), Windows: func(ctx context.Context, plan *windowed.Plan, _ rowset.Set) (*windowed.Pages, error) {
		follower, err := r.restoreWindowFollower(ctx, l, plan, from, warm)
		if err != nil {
			return nil, err
		}
		cursor = follower.Cursor
		err = follower.CatchUp(ctx, from)
		return follower.Pages[0], err
	}}
	history.Topic.Schema = r.jobSchema(l)
	rows := history.Topic
	rows.Scan = func(ctx context.Context, f rowset.Visitor) error {
		if cursor == nil {
			return r.scanBetweenCuts(ctx, l, from, to, f)
		}
		return visitUpToCut(ctx, cursor, to, f)
	}
	prepared, err := rowset.Prepare(ctx, r.Spec, rows, rowset.Options{Ordered: true, HasZeroRows: true, History: history, Report: &r.Report})
	if err != nil {
		return err
	}
	return prepared.Scan(ctx, f)
}

// restoreWindowFollower is like restoreWindows, and adds a note if the windows lack rows.
func (r *Replay) restoreWindowFollower(ctx context.Context, l *OpenedTopic, plan *windowed.Plan, at tidemill.Cut, warm int64) (*follow.WindowFollower, error) {
	f, err := r.restoreWindows(ctx, l, plan, at, warm)
	if err == nil && f.Incomplete {
		r.AddNote("topic %s no longer holds its first rows, so windows that reach back to them are incomplete", l.Info.Name)
	}
	return f, err
}

// restoreWindows returns a follower with one state for all partitions, whose windows become complete by the cut at.
func (r *Replay) restoreWindows(ctx context.Context, l *OpenedTopic, plan *windowed.Plan, at tidemill.Cut, warm int64) (*follow.WindowFollower, error) {
	start := follow.Start{Store: r.Store, Job: r.Job, At: at, Merge: true, MostRows: warm}
	f, err := l.RestoreFollower(ctx, plan, start)
	if err != nil && r.Store != nil { // the caller may not be allowed to read snapshots
		start.Store = nil
		f, err = l.RestoreFollower(ctx, plan, start)
	}
	return f, err
}

// Table returns a topic other than the job's own as a table.
func (r *Replay) Table(l *OpenedTopic) rowset.Set {
	return rowset.Set{Name: "topic " + l.Info.Name, Schema: l.Info.Schema, Scan: func(ctx context.Context, f rowset.Visitor) error {
		return r.scanBetweenCuts(ctx, l, l.Info.First, l.Info.Next, f)
	}}
}

// scanBetweenCuts calls f with the rows between two cuts. For a job with windowed aggregates it merges the partitions by time,
// because a request sees the rows of all partitions. For other jobs the order of rows does not affect any prediction.
func (r *Replay) scanBetweenCuts(ctx context.Context, l *OpenedTopic, from, to tidemill.Cut, f rowset.Visitor) error {
	return visitUpToCut(ctx, l.Cursor(from, windowed.KeepsStatePerKey(r.Spec)), to, f)
}

// visitUpToCut calls f with the rows that a cursor reads up to a cut.
func visitUpToCut(ctx context.Context, c *follow.Cursor, to tidemill.Cut, f rowset.Visitor) error {
	for piece, err := range c.Read(ctx, to, batchRows) {
		if err == nil && piece.Rows.NumRows() > 0 {
			err = f(piece.Rows)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
