package predict

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// readJoins returns the tables that give rows the joined columns which the replayed job reads, and those among the further names. The tables
// come from --join or from the stream, with their whole history. If neither has them, the result is empty, and the replica looks them up.
// If check is true, the files in --join must pass joinfiles.Files.Check.
func (q *modelSession) readJoins(ctx context.Context, r *evaluator.Replay, rows rowset.Set, check bool, further ...string) (none zerofill.Tables, err error) {
	files, err := joinfiles.Parse(q.Join, &q.Read)
	if err != nil || len(q.Join) == 0 && r.Stream == nil {
		return none, err
	}
	defer files.Close()
	if r.Stream != nil {
		files.Stream = func(context.Context) (source.Stream, error) { return r.Stream, nil }
	}
	j, err := files.ForModel(ctx, r.Spec, further, rows.Schema, func(column string) arrow.DataType { return q.opts.Types[column] })
	if err == nil && check && len(q.Join) > 0 {
		err = files.Check(ctx, j, rows)
	}
	q.Console.NoteAll(files.Notes)
	if err != nil && len(q.Join) == 0 && ctx.Err() == nil {
		r.AddNote("the replica looks up the joined columns, because the tables cannot be read here: %v", err)
		return none, nil
	}
	return j.Loaded(), err
}

// joinRequests returns rows to predict, with the joined columns of the replayed job. A scan adds its notes to r.
func (q *modelSession) joinRequests(ctx context.Context, r *evaluator.Replay, rows rowset.Set) (rowset.Set, error) {
	tables, err := q.readJoins(ctx, r, rows, false)
	if err != nil {
		return rows, err
	}
	joined, err := rowset.Prepare(ctx, r.Spec, rows, rowset.Options{Use: rowset.Requests, Tables: tables, OnlyPipe: true, Report: &r.Report})
	if err != nil {
		return rows, err
	}
	return joined.Set, nil
}
