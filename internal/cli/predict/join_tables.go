package predict

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// readJoins returns the Join that gives rows the joined columns which the replayed job reads, and those among the further names. The tables
// come from --join or from the stream, with their whole history. If neither has them, the result is nil, and the replica looks them up.
func (q *modelSession) readJoins(ctx context.Context, r *evaluator.Replay, rows *arrow.Schema, further ...string) (*joinfiles.Join, error) {
	files, err := joinfiles.Parse(q.Join, &q.Read)
	if err != nil || len(q.Join) == 0 && r.Stream == nil {
		return nil, err
	}
	defer files.Close()
	if r.Stream != nil {
		files.Stream = func(context.Context) (source.Stream, error) { return r.Stream, nil }
	}
	j, err := files.ForModel(ctx, r.Spec, further, rows, func(column string) arrow.DataType { return q.opts.Types[column] })
	for _, note := range files.Notes {
		q.Console.Notef("%s", note)
	}
	if err != nil && len(q.Join) == 0 && ctx.Err() == nil {
		r.AddNote("the replica looks up the joined columns, because the tables cannot be read here: %v", err)
		return nil, nil
	}
	return j, err
}

// joinTable returns a table with the joined columns of the replayed job. now is as in joinfiles.Join.
func (q *modelSession) joinTable(ctx context.Context, r *evaluator.Replay, t evaluator.Table, now time.Time, further ...string) (evaluator.Table, error) {
	j, err := q.readJoins(ctx, r, t.Schema, further...)
	if j == nil || err != nil {
		return t, err
	}
	j.Now = now
	return evaluator.Table{Name: t.Name, Schema: j.Schema, Scan: func(ctx context.Context, f evaluator.RowVisitor) error { return t.Scan(ctx, j.Before(f)) }}, nil
}

// joinOfRequests returns the Join of the files in --join for independent requests, or nil if there are none.
func (q *modelSession) joinOfRequests(ctx context.Context, rows *arrow.Schema) (*joinfiles.Join, error) {
	if len(q.Join) == 0 {
		return nil, nil
	}
	_, r, disconnect, err := q.openReplay(ctx, false)
	if err != nil {
		return nil, err
	}
	defer disconnect()
	j, err := q.readJoins(ctx, &r, rows)
	if j != nil {
		j.Now = time.Now()
	}
	return j, err
}
