package evaluator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// withColumnAlias returns t with a copy of column under a second name. It returns t unchanged if that name is taken or the column
// is missing.
func withColumnAlias(t rowset.Set, column, name string) rowset.Set {
	at := t.Schema.FieldIndices(column)
	if len(at) == 0 || t.Schema.HasField(name) {
		return t
	}
	field := t.Schema.Field(at[0])
	field.Name = name
	schema := arrow.NewSchema(append(t.Schema.Fields(), field), nil)
	return t.Map(schema, func(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
		return array.NewRecordBatch(schema, append(slices.Clone(batch.Columns()), batch.Column(at[0])), batch.NumRows()), nil
	})
}

// Rows replays the rows of a table that the job would train on. It adds the windowed aggregates that the table lacks,
// computed over the topic's earlier rows and then over the table. If the table has no times, the rows are passed on
// without aggregates, and a note is added.
func (r *Replay) Rows(ctx context.Context, t rowset.Set, f rowset.Visitor) error {
	return r.replayTable(ctx, t, false, f)
}

// ReplayAllTableRows replays every row of a table with its windowed aggregates, for predictions. Unlike Rows, it skips no row. A
// row that the job would leave out gets the aggregates that a request would get at that point, and does not count in
// the aggregates of other rows. A table without times is an error.
func (r *Replay) ReplayAllTableRows(ctx context.Context, t rowset.Set, f rowset.Visitor) error {
	return r.replayTable(ctx, t, true, f)
}

func (r *Replay) replayTable(ctx context.Context, t rowset.Set, all bool, f rowset.Visitor) error {
	plan, own, err := r.compileWindowsTableLacks(ctx, &t)
	if own != nil {
		defer own.Topic.Close()
	}
	if errors.Is(err, errNoTimes) && !all {
		r.AddNote("%s has no times, so its rows were sent as separate requests and do not count in each other's windows", t.Name)
	} else if err != nil {
		return err
	}
	if plan == nil && all {
		return t.Scan(ctx, f)
	}
	var order rowset.Order
	if plan != nil {
		if order, err = r.timeOrder(ctx, t); err != nil {
			return err
		}
	}
	filled := plan != nil && zerofill.Wanted(r.Spec) && t.Schema.HasField(r.Spec.Label.Column)
	if filled {
		complete, given, release, err := r.appendZeroRows(ctx, t, own)
		defer release()
		if err != nil {
			return err
		}
		t, order = complete, nil
		if all { // the rows of 0 count in the windows, and get no prediction
			f = visitFirstRows(given, f)
		}
	}
	if !all {
		f = r.dropRowsTrainingSkips(plan, f)
	}
	keep := r.newExcludedRowFinder(t.Name, t.Schema, plan)
	if plan == nil {
		return t.Scan(ctx, keep.wrapVisitor(&r.SkipCounts, f))
	}
	events := own
	// Read earlier rows from the topic in stream.follow, because the job's own topic gets a row only once its label is
	// known.
	if follow.HasSeparateEventTopic(r.Spec) && own != nil {
		l, err := follow.OpenEventTopic(ctx, r.Stream, nil, r.Spec)
		if err != nil {
			return err
		}
		defer l.Topic.Close()
		events = &OpenedTopic{l}
	}
	if plan.Longest() == 0 { // without times there is no way to find the topic rows that precede the table
		r.AddNote("windows that are measured in rows start empty at the first row of %s", t.Name)
		events, own = nil, nil
	}
	w := &tableWindows{plan: plan, history: newWindowBackfill(r, events, plan, t.Schema)}
	if events != own && plan.LabelColumns() != nil {
		w.labelled = newWindowBackfill(r, own, plan, t.Schema)
	}
	defer w.release()
	if err := t.Scan(ctx, func(batch arrow.RecordBatch) error { return w.collectEvents(batch, keep, &r.SkipCounts) }); err != nil {
		return err
	}
	if len(order) > len(w.events) {
		return t.ChangedError()
	}
	if filled {
		w.sortByTime()
	} else if order != nil {
		w.reorder(order)
	}
	pages := plan.Pages()
	if first := slices.IndexFunc(w.events, func(e tableRow) bool { return !e.skipped }); first >= 0 {
		if pages, err = w.aggregatesBefore(ctx, w.events[first].time); err != nil {
			return err
		}
	}
	pages.LabelledAreFresh = all
	if err := w.computeAggregates(ctx, pages, all); err != nil {
		return err
	}
	r.noteWindowKeyOverflow(pages)
	return w.visitRowsWithAggregates(ctx, t, f)
}

var errNoTimes = errors.New("windows need the time of each row")

// compileWindowsTableLacks compiles the windows that a table lacks; the plan is nil if it lacks none. It also returns the job's topic,
// if that can be read, and converts the table's times to those of the topic.
func (r *Replay) compileWindowsTableLacks(ctx context.Context, t *rowset.Set) (plan *windowed.Plan, own *OpenedTopic, err error) {
	id := r.Spec.Dedup.Column
	hasIDs := id != "" && t.Schema.HasField(id)
	if id != "" && !hasIDs {
		r.AddNote("%s has no column %q, so repeated rows count again", t.Name, id)
	}
	if !hasIDs && !slices.ContainsFunc(windowed.Columns(r.Spec), func(m tidemill.MemorySpec) bool { return m.Expr == "" && !t.Schema.HasField(m.Name) }) {
		return nil, nil, nil
	}
	schema := cmp.Or(r.Schema, t.Schema)
	err = r.NoStream
	if r.Stream != nil {
		own, err = r.OpenTopic(ctx, r.Spec.Stream.Topic)
	}
	switch {
	case own != nil:
		schema = own.Info.Schema
	case ctx.Err() != nil:
		return nil, nil, ctx.Err()
	default:
		r.AddNote("windows start empty at the first row of %s, because topic %s cannot be read: %v", t.Name, r.Spec.Stream.Topic, err)
	}
	*t = withTopicTimeFormat(*t, r.Spec, schema)
	if own == nil {
		schema = t.Schema
	}
	for _, name := range timeColumns(r.Spec) {
		if !t.Schema.HasField(name) && windowed.NeedsEventTime(r.Spec) {
			return nil, own, fmt.Errorf("%w: %w", errNoTimes, tidemill.Invalid("%s has no column %q", "add it", t.Name, name))
		}
	}
	if plan, err = r.compileWindows(schema); plan == nil {
		return nil, own, err
	}
	for _, f := range plan.Needs() {
		if !t.Schema.HasField(f.Name) {
			return nil, own, tidemill.Invalid("%s has no column %q", "the model's windows need it", t.Name, f.Name)
		}
	}
	return plan, own, nil
}

// tableWindows computes the windowed aggregates of a table. Between the two passes it keeps only the columns that windows read.
type tableWindows struct {
	plan    *windowed.Plan
	history *windowBackfill
	// labelled holds the earlier rows of the job's own topic. It is set only if the main history reads a topic without
	// labels, and an aggregate needs the label.
	labelled *windowBackfill
	inputs   []arrow.RecordBatch // copies of the columns that the aggregates read
	events   []tableRow          // the table's rows, in replay order
	made     []arrow.RecordBatch // the computed aggregates, in replay order
	places   []rows.RowRef       // position of each table row's computed aggregates; Batch is -1 for a row that is left out
}

// tableRow is one row of a table.
type tableRow struct {
	row     int
	input   rows.RowRef
	time    int64
	skipped bool
}

func (w *tableWindows) release() { releaseBatches(slices.Concat(w.inputs, w.made)) }

// aggregatesBefore returns the windowed aggregates of the rows that precede the table, which begins at the given time.
func (w *tableWindows) aggregatesBefore(ctx context.Context, begin int64) (*windowed.Pages, error) {
	pages, err := w.history.aggregatesBefore(ctx, begin)
	if err != nil || w.labelled == nil {
		return pages, err
	}
	labels, err := w.labelled.aggregatesBefore(ctx, begin)
	if err == nil {
		w.plan.TakeLabels(pages, labels)
	}
	return pages, err
}

func releaseBatches(batches []arrow.RecordBatch) {
	for _, b := range batches {
		b.Release()
	}
}

// collectEvents implements the first pass over the table. It records each row's time and the columns that the aggregates
// read.
func (w *tableWindows) collectEvents(batch arrow.RecordBatch, keep excludedRowFinder, counts *SkipCounts) error {
	bad, err := keep.rowsToSkip(batch, counts)
	if err != nil {
		return err
	}
	reads := slices.Concat(w.plan.Needs(), w.plan.TimeFields())
	others := slices.Concat(w.plan.LabelColumns(), w.plan.IDColumns(), expr.ReferencedColumns(w.history.r.Spec.Where))
	narrow := selectColumns(batch, func(name string) bool {
		return slices.ContainsFunc(reads, func(f arrow.Field) bool { return f.Name == name }) || slices.Contains(others, name)
	})
	defer narrow.Release()
	input, err := rows.Copy(narrow, nil) // copy, because the batch's columns may share one large buffer
	if err != nil {
		return err
	}
	w.inputs = append(w.inputs, input)
	times := w.plan.Times(nil, batch)
	if !w.plan.Timed() {
		times = make([]int64, batch.NumRows())
	}
	if len(times) != int(batch.NumRows()) {
		return tidemill.Invalid("column %q holds no times", "write them as 2026-01-31T12:00:00Z", w.plan.TimeFields()[0].Name)
	}
	for i, ms := range times {
		e := tableRow{row: len(w.events), input: rows.RowRef{Batch: int32(len(w.inputs) - 1), Row: int32(i)}, time: ms} //nolint:gosec // counts of rows in memory fit an int32
		if e.skipped = len(bad) > 0 && bad[0].Row == i; e.skipped {
			bad = bad[1:]
		} else {
			w.history.excludeTableRow(batch, i, ms)
			if w.labelled != nil {
				w.labelled.excludeTableRow(batch, i, ms)
			}
		}
		w.events = append(w.events, e)
	}
	return nil
}

// selectColumns returns the columns of a batch that keep selects. The caller releases the result.
func selectColumns(batch arrow.RecordBatch, keep func(name string) bool) arrow.RecordBatch {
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

// timeOrder returns the order in which the job reads a table, and adds the note on it.
func (r *Replay) timeOrder(ctx context.Context, t rowset.Set) (rowset.Order, error) {
	order, note, err := t.TimeOrder(ctx, r.Spec)
	if note != "" {
		r.AddNote("%s", note)
	}
	return order, err
}

// reorder puts the events into the given order.
func (w *tableWindows) reorder(order rowset.Order) {
	inTable := slices.Clone(w.events)
	for rank, row := range order {
		w.events[rank] = inTable[row]
	}
}

func (w *tableWindows) sortByTime() {
	slices.SortStableFunc(w.events, func(a, b tableRow) int { return cmp.Compare(a.time, b.time) })
}

// computeAggregates computes the aggregates of the events. Skipped events get aggregates only if all is set.
func (w *tableWindows) computeAggregates(ctx context.Context, pages *windowed.Pages, all bool) error {
	w.places = slices.Repeat([]rows.RowRef{{Batch: -1}}, len(w.events))
	if !all {
		w.events = slices.DeleteFunc(w.events, func(e tableRow) bool { return e.skipped })
	}
	for events := range slices.Chunk(w.events, batchRows) {
		if err := ctx.Err(); err != nil {
			return err
		}
		refs := make([]rows.RowRef, len(events))
		for i, e := range events {
			refs[i], w.places[e.row] = e.input, rows.RowRef{Batch: int32(len(w.made)), Row: int32(i)} //nolint:gosec // counts of rows in memory fit an int32
		}
		input, err := rows.GatherFromBatches(w.inputs, refs, nil)
		if err != nil {
			return err
		}
		made, err := w.aggregateColumns(pages, input, events)
		input.Release()
		if err != nil {
			return err
		}
		w.made = append(w.made, made)
	}
	return nil
}

// aggregateColumns returns the windowed columns of some events. The caller releases them.
func (w *tableWindows) aggregateColumns(pages *windowed.Pages, input arrow.RecordBatch, events []tableRow) (arrow.RecordBatch, error) {
	var (
		runs   []arrow.RecordBatch
		looker windowed.Looker
	)
	defer func() { releaseBatches(runs) }()
	fields := w.plan.Schema().Fields()
	schema := arrow.NewSchema(fields[len(fields)-len(w.plan.Made()):], nil)
	for from, to := 0, 0; from < len(events); from = to {
		for to < len(events) && events[to].skipped == events[from].skipped {
			to++
		}
		run := input.NewSlice(int64(from), int64(to))
		var (
			columns []arrow.Array
			err     error
		)
		if events[from].skipped {
			columns, err = w.aggregatesForRequests(&looker, pages, run)
		} else {
			columns, err = w.plan.Columns(pages, run)
		}
		run.Release()
		if err != nil {
			return nil, err
		}
		runs = append(runs, array.NewRecordBatch(schema, columns, int64(to-from)))
		rows.ReleaseAll(columns)
	}
	return rows.Concat(runs, nil)
}

// aggregatesForRequests returns the windowed columns that requests with these rows would get. A row without a time is given
// the table's newest time.
func (w *tableWindows) aggregatesForRequests(l *windowed.Looker, pages *windowed.Pages, run arrow.RecordBatch) ([]arrow.Array, error) {
	out, err := w.plan.Look(l, []*windowed.Pages{pages}, run, max(0, w.history.newest))
	if err != nil {
		return nil, err
	}
	defer out.Release()
	columns := slices.Clone(out.Columns()[run.NumCols():])
	for _, c := range columns {
		c.Retain()
	}
	return columns, nil
}

// visitRowsWithAggregates implements the second pass. It calls f with the table's rows, in their original order, together with their
// aggregates.
func (w *tableWindows) visitRowsWithAggregates(ctx context.Context, t rowset.Set, f rowset.Visitor) error {
	changed := t.ChangedError()
	places := w.places
	err := t.Scan(ctx, func(batch arrow.RecordBatch) error {
		n := int(batch.NumRows())
		if n > len(places) {
			return changed
		}
		var (
			bad  []feature.BadRow
			refs []rows.RowRef
		)
		for i, place := range places[:n] {
			if place.Batch < 0 {
				bad = append(bad, feature.BadRow{Row: i})
			} else {
				refs = append(refs, place)
			}
		}
		places = places[n:]
		return visitExceptBadRows(batch, bad, func(kept arrow.RecordBatch) error {
			made, err := rows.GatherFromBatches(w.made, refs, nil)
			if err != nil {
				return err
			}
			defer made.Release()
			fields, columns := kept.Schema().Fields(), slices.Clone(kept.Columns())
			for i, field := range made.Schema().Fields() {
				if !kept.Schema().HasField(field.Name) {
					fields, columns = append(fields, field), append(columns, made.Column(i))
				}
			}
			out := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, kept.NumRows())
			defer out.Release()
			return f(out)
		})
	})
	if err == nil && len(places) > 0 {
		return changed
	}
	return err
}
