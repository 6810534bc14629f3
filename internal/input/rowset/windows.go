package rowset

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Windows is the last step of Prepare. It treats consecutive batches as a job's worker does: the condition and the check of the times come
// first, then the windowed aggregates, and then the removal of repeats. Rows without a label count in the aggregates.
//
// Only a backtest uses it directly, because it passes each batch through the windows of several jobs. It belongs to one goroutine.
type Windows struct {
	Plan  *windowed.Plan  // nil if the rows need no aggregates
	Pages *windowed.Pages // the aggregates so far; the caller may replace them

	where  *expr.Maker
	looker windowed.Looker
	now    int64 // the time of a row that has none and gets aggregates all the same, in Unix milliseconds
}

// NewWindows returns empty windows for the rows of s, which it does not scan. plan may be nil. If the rows lack a column of the job's
// condition, all of them pass it, and the report gets a note.
func NewWindows(job *tidemill.Spec, plan *windowed.Plan, s Set, report *Report) *Windows {
	w, text := &Windows{Plan: plan}, job.Where
	if plan != nil {
		w.Pages, text = plan.Pages(), windowed.InputRowCondition(job)
	}
	where, err := expr.CompileSpec(&tidemill.Spec{Stream: job.Stream, Time: job.Time, Where: text, Former: job.Former}, s.Schema)
	if err != nil {
		columns := expr.ReferencedColumns(text)
		if at := slices.IndexFunc(columns, func(c string) bool { return !s.Schema.HasField(c) }); at >= 0 {
			err = fmt.Errorf("it has no column %q", columns[at])
		}
		report.AddNote("the job's condition (%s) was not applied to %s: %v", text, s.Name, err)
	}
	w.where = where.NewMaker()
	return w
}

// Add returns the rows of the next batch that the job trains on, with the aggregates that they lack. omitted lists the other rows in
// ascending order, with their causes. verdicts are those of the label join, or nil. The caller releases the result.
func (w *Windows) Add(batch arrow.RecordBatch, verdicts []join.EventVerdict) (_ arrow.RecordBatch, omitted []feature.BadRow, err error) {
	return w.add(batch, verdicts, false)
}

// add is like Add. If listsUnknown is true, the result also has the rows whose label is unknown.
func (w *Windows) add(batch arrow.RecordBatch, verdicts []join.EventVerdict, listsUnknown bool) (_ arrow.RecordBatch, omitted []feature.BadRow, err error) {
	if omitted, err = w.unread(batch); err != nil {
		return nil, nil, err
	}
	for row, v := range verdicts {
		if v == join.Untimed && w.Plan != nil { // the job's topic lacks these rows
			omitted = append(omitted, feature.BadRow{Row: row, Cause: v.String()})
		}
	}
	omitted = sortedOnce(omitted)
	read, inBatch := feature.DropRows(batch, omitted), without(sequence(0, batch.NumRows()), omitted)
	defer read.Release()
	aggregated, err := w.withAggregates(read, nil)
	if err != nil {
		return nil, nil, err
	}
	defer aggregated.Release()
	skipped := feature.DuplicateRows(aggregated)
	if w.Plan != nil {
		skipped = w.Plan.RowsSkippedByTraining(aggregated)
	}
	for row, v := range without(verdicts, omitted) {
		if v != join.Write && !listsUnknown {
			skipped = append(skipped, feature.BadRow{Row: row, Cause: v.String()})
		}
	}
	skipped = sortedOnce(skipped)
	for _, row := range skipped {
		omitted = append(omitted, feature.BadRow{Row: int(inBatch[row.Row]), Cause: row.Cause})
	}
	return feature.DropRows(aggregated, skipped), sortedOnce(omitted), nil
}

// addRequests returns all rows of the next batch with their aggregates. Those that the job's windows do not read count in no other row.
func (w *Windows) addRequests(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
	unread, err := w.unread(batch)
	if err != nil {
		return nil, err
	}
	uncounted := make([]bool, batch.NumRows())
	for _, row := range unread {
		uncounted[row.Row] = true
	}
	return w.withAggregates(batch, uncounted)
}

// unread returns the rows that the windows do not read, in ascending order.
func (w *Windows) unread(batch arrow.RecordBatch) (bad []feature.BadRow, err error) {
	excluded, err := w.where.Excluded(batch)
	for _, row := range excluded {
		bad = append(bad, feature.BadRow{Row: row, Cause: tidemill.Excluded})
	}
	if err != nil || w.Plan == nil {
		return bad, err
	}
	for _, row := range w.Plan.Check(batch) {
		bad = append(bad, feature.BadRow{Row: row.Row, Cause: join.Untimed.String()})
	}
	return sortedOnce(bad), nil
}

// readRows returns the rows of s that the windows read.
func (w *Windows) readRows(s Set) Set {
	return s.Map(s.Schema, func(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
		unread, err := w.unread(batch)
		if err != nil {
			return nil, err
		}
		return feature.DropRows(batch, unread), nil
	})
}

// withAggregates returns rows with the aggregates that they lack. The caller releases the result.
func (w *Windows) withAggregates(batch arrow.RecordBatch, uncounted []bool) (arrow.RecordBatch, error) {
	if w.Plan == nil {
		return rows.Retained(batch), nil
	}
	n := int(batch.NumRows())
	if !slices.Contains(uncounted, true) {
		return w.aggregateRun(batch, false)
	}
	var runs []arrow.RecordBatch
	defer func() { rows.ReleaseAll(runs) }()
	for from, to := 0, 0; from < n; from = to {
		for to < n && uncounted[to] == uncounted[from] {
			to++
		}
		run := batch.NewSlice(int64(from), int64(to))
		out, err := w.aggregateRun(run, uncounted[from])
		run.Release()
		if err != nil {
			return nil, err
		}
		runs = append(runs, out)
	}
	return rows.Concat(runs, nil)
}

// aggregateRun is withAggregates for rows that all count, or of which none does.
func (w *Windows) aggregateRun(run arrow.RecordBatch, uncounted bool) (_ arrow.RecordBatch, err error) {
	var made []arrow.Array
	if uncounted {
		inputs := SelectColumns(run, func(name string) bool { return !slices.Contains(w.Plan.Made(), name) })
		defer inputs.Release()
		seen, err := w.Plan.Look(&w.looker, []*windowed.Pages{w.Pages}, inputs, w.now)
		if err != nil {
			return nil, err
		}
		defer seen.Release()
		made = seen.Columns()[inputs.NumCols():]
	} else {
		if made, err = w.Plan.Columns(w.Pages, run); err != nil {
			return nil, err
		}
		defer rows.ReleaseAll(made)
	}
	fields, columns := run.Schema().Fields(), slices.Clone(run.Columns())
	for i, f := range madeFields(w.Plan) {
		if !run.Schema().HasField(f.Name) {
			f.Type = made[i].DataType() // a column of the topic may have been widened to floats
			fields, columns = append(fields, f), append(columns, made[i])
		}
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, run.NumRows()), nil
}

// madeFields returns the columns that a plan computes. plan may be nil.
func madeFields(plan *windowed.Plan) []arrow.Field {
	if plan == nil {
		return nil
	}
	fields := plan.Schema().Fields()
	return fields[len(fields)-len(plan.Made()):]
}

// SelectColumns returns the columns of a batch that keep selects. The caller releases the result.
func SelectColumns(batch arrow.RecordBatch, keep func(name string) bool) arrow.RecordBatch {
	var (
		fields  []arrow.Field
		columns []arrow.Array
	)
	for i, f := range batch.Schema().Fields() {
		if keep(f.Name) {
			fields, columns = append(fields, f), append(columns, batch.Column(i))
		}
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, batch.NumRows())
}

// sortedOnce sorts rows in place, and returns each once, with its first cause.
func sortedOnce(all []feature.BadRow) []feature.BadRow {
	slices.SortStableFunc(all, func(a, b feature.BadRow) int { return a.Row - b.Row })
	return slices.CompactFunc(all, func(a, b feature.BadRow) bool { return a.Row == b.Row })
}

// sequence returns the n numbers from first on.
func sequence(first, n int64) []int64 {
	all := make([]int64, n)
	for i := range all {
		all[i] = first + int64(i)
	}
	return all
}

// without returns the values of the rows that are not omitted. omitted is in ascending order.
func without[T any](values []T, omitted []feature.BadRow) (kept []T) {
	for i, v := range values {
		if len(omitted) > 0 && omitted[0].Row == i {
			omitted = omitted[1:]
		} else {
			kept = append(kept, v)
		}
	}
	return kept
}
