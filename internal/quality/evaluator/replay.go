package evaluator

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A Replay reads rows as one job does. It is used for one pass, by one goroutine.
type Replay struct {
	Spec *tidemill.Spec
	// Job is the job's name. Its snapshots in Store provide the windowed aggregates of earlier rows. Store is optional.
	Job   string
	Store *blob.Bucket
	// Stream holds the job's topic. If it is nil, the windowed aggregates of a table start empty, and NoStream holds
	// the reason.
	Stream   source.Stream
	NoStream error
	// Schema is the schema that the job was trained on. It is needed only if the topic cannot be read, and may be nil.
	Schema *arrow.Schema
	// Tables holds the tables that have given a replayed table some of its columns.
	Tables zerofill.Tables

	SkipCounts
	// Notes tell the user where the replay differs from production.
	Notes []string
}

// SkipCounts counts the rows that a Replay left out.
type SkipCounts struct {
	Excluded int64 `json:"excluded,omitempty"` // number of rows that fail the job's condition
	Untimed  int64 `json:"untimed,omitempty"`  // number of rows without an event time, which windowed aggregates need
	Repeated int64 `json:"repeated,omitempty"` // number of rows whose dedup id appeared in an earlier row
}

func (r *Replay) AddNote(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(r.Notes, text) {
		r.Notes = append(r.Notes, text)
	}
}

// noteWindowKeyOverflow adds a note if some keys did not fit into the windowed aggregates.
func (r *Replay) noteWindowKeyOverflow(pages *windowed.Pages) {
	if pages.Forgotten > 0 {
		r.AddNote("%d windowed values are missing, because there were more keys than train.max_rows allows", pages.Forgotten)
	}
}

// compileWindows compiles the job's windowed aggregates. The plan is nil if rows of this schema need none.
func (r *Replay) compileWindows(schema *arrow.Schema) (*windowed.Plan, error) {
	if !windowed.KeepsStatePerKey(r.Spec) {
		return nil, nil
	}
	plan, err := windowed.Compile(r.Spec, schema, nil)
	if err != nil || len(plan.Made()) == 0 {
		return nil, err
	}
	return plan, nil
}

// An excludedRowFinder finds the rows that the job does not train on.
type excludedRowFinder struct {
	where *expr.Maker
	plan  *windowed.Plan // plan of the windowed aggregates; nil if rows need no event time
}

// newExcludedRowFinder returns the filter for rows of a schema. If plan is not nil, the filter finds the rows that its windows do
// not read. If the condition cannot be computed for the rows, the filter passes every row and adds a note.
func (r *Replay) newExcludedRowFinder(name string, schema *arrow.Schema, plan *windowed.Plan) excludedRowFinder {
	text := r.Spec.Where
	if plan != nil {
		text = windowed.InputRowCondition(r.Spec)
	}
	where, err := expr.CompileSpec(&tidemill.Spec{Stream: r.Spec.Stream, Where: text, Former: r.Spec.Former}, schema)
	if err != nil {
		if at := slices.IndexFunc(expr.ReferencedColumns(text), func(c string) bool { return !schema.HasField(c) }); at >= 0 {
			err = fmt.Errorf("it has no column %q", expr.ReferencedColumns(text)[at])
		}
		r.AddNote("the job's condition (%s) was not applied to %s: %v", text, name, err)
	}
	return excludedRowFinder{where.NewMaker(), plan}
}

// rowsToSkip returns the rows to leave out, in rising order, and adds them to counts.
func (f excludedRowFinder) rowsToSkip(rows arrow.RecordBatch, counts *SkipCounts) ([]feature.BadRow, error) {
	excluded, err := f.where.Excluded(rows)
	if err != nil {
		return nil, err
	}
	var bad []feature.BadRow
	for _, row := range excluded {
		bad = append(bad, feature.BadRow{Row: row})
	}
	if f.plan != nil {
		bad = append(bad, f.plan.Check(rows)...)
		slices.SortFunc(bad, func(a, b feature.BadRow) int { return a.Row - b.Row })
		bad = slices.CompactFunc(bad, func(a, b feature.BadRow) bool { return a.Row == b.Row })
	}
	counts.Excluded += int64(len(excluded))
	counts.Untimed += int64(len(bad) - len(excluded))
	return bad, nil
}

// wrapVisitor returns a rowset.Visitor that applies the filter f, and passes the remaining rows to next.
func (f excludedRowFinder) wrapVisitor(counts *SkipCounts, next rowset.Visitor) rowset.Visitor {
	return func(rows arrow.RecordBatch) error {
		bad, err := f.rowsToSkip(rows, counts)
		if err != nil {
			return err
		}
		return visitExceptBadRows(rows, bad, next)
	}
}

// dropRowsTrainingSkips returns a rowset.Visitor that drops the rows which the job skips after its windows have read them, and passes the
// others to next. The rows must already have their windowed columns. plan is nil if the replay has computed none.
func (r *Replay) dropRowsTrainingSkips(plan *windowed.Plan, next rowset.Visitor) rowset.Visitor {
	return func(rows arrow.RecordBatch) error {
		skipped := feature.DuplicateRows(rows)
		if plan != nil {
			skipped = plan.RowsSkippedByTraining(rows)
		}
		for _, row := range skipped {
			if row.Cause == tidemill.Repeated {
				r.Repeated++
			} else {
				r.Excluded++
			}
		}
		return visitExceptBadRows(rows, skipped, next)
	}
}

// visitExceptBadRows removes the rows listed in bad, and calls f with the rest. It does not call f if no row is left.
func visitExceptBadRows(rows arrow.RecordBatch, bad []feature.BadRow, f rowset.Visitor) error {
	if len(bad) == int(rows.NumRows()) {
		return nil
	}
	kept := feature.DropRows(rows, bad)
	defer kept.Release()
	return f(kept)
}
