package windowed

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/input/feature"
)

// # Limits of windows
//
// Precision of sums. A sum of integers is exact up to 2.8·10¹⁴ per tile. A sum of other values between 10⁻³⁰ and 10⁴⁰ keeps 14 digits. A
// sum leaves out infinite values, and integers that would raise a tile's sum above 7·10¹⁶.
//
// A sum or mean that an expression reads or that excludes the current row, and a standard deviation, keep about 106 bits and are rounded
// once. They leave out values above 10¹⁴⁰. Their pages are over twice as large, so other sums do not use them.

// Looker holds the reusable buffers of Plan.Look, which computes aggregates without changing their state. It is not
// safe for concurrent use.
type Looker struct {
	batchState
	// Request indicates that the rows are one prediction request, and that the pages hold only labels that have
	// arrived. If label.delay is measured in rows, it then counts as elapsed for the request's last row.
	Request bool
	// LabelsUpTo is a time up to which the topic is known to have labels, in Unix milliseconds, or 0. Pages that were
	// restored from a snapshot do not know their newest label, unless they belong to series.
	LabelsUpTo int64
	// Coverage, unless it is nil, makes Look apply the rule for past events (past_rows.go). Lost then lists the values that it has left null.
	Coverage *Coverage
	Lost     []LostValue
	own      []float32 // copy of the row's own page, with the row added
}

// Look returns rows with the aggregates that they lack, each computed as if the row came next in the log. The slice
// named "of" holds the pages of all partitions. Look does not change them, so concurrent calls may share them as long
// as there is no writer. A row without a time gets the value of the argument now, in Unix milliseconds. rows needs only
// the columns that QueryInputColumns returns, and is not changed. The caller releases the result. Exact windows are null,
// because a pipe looks up only rows that are in no window.
func (p *Plan) Look(l *Looker, of []*Pages, rows arrow.RecordBatch, now int64) (arrow.RecordBatch, error) {
	n := int(rows.NumRows())
	if l.times = p.Times(l.times, rows); len(l.times) != n {
		l.times = slices.Repeat([]int64{now}, n)
	}
	for i, ms := range l.times {
		if ms == feature.NoTime {
			l.times[i] = now
		}
	}
	l.WholeSums, l.readOnly = len(of) > 0 && of[0].WholeSums, true
	if err := p.extractKeysAndValues(&l.batchState, rows); err != nil {
		return nil, err
	}
	var pages [maxPages][]float32
	for i, ms := range l.times {
		for k := range p.windowGroupCount() {
			g := &p.groups[k]
			if g.ids { // a request is never a duplicate
				l.outputs[0].valid[i] = false
				continue
			}
			if g.readsPagesBeforeAddingRow() {
				p.queryLabelWindows(l, of, k, i)
				continue
			}
			x := l.pageRangeAt(k, g, ms)
			tile, first, last := x.tile, x.first, x.last
			l.totals, l.kepts = resize(l.totals, len(g.windows)), resize(l.kepts, len(g.windows))
			clear(l.totals)
			clear(l.kepts)
			some := make([]storedValueResult, len(g.windows))
			l.own = resize(l.own, g.words)
			clear(l.own)
			added := false
			for h, m := range of {
				any := false
				for n := first; n <= last; n++ {
					page := m.tables[g.table].find(pageID(l.groups[k].keys[i], n))
					pages[n-first] = page
					any = any || page != nil
				}
				if !any && (added || h < len(of)-1) {
					continue
				}
				g.evalStoredValueWindows(some, pages[:last-first+1], first, tile, ms, true)
				if !added { // add the row once, to the first partition that has its key
					copy(l.own, pages[last-first])
					g.add(l.own, int(tile-last*pageTiles), &l.groups[k], i)
					pages[last-first], added = l.own, true
				}
				g.evalStoredValueWindows(some, pages[:last-first+1], first, tile, ms, false)
				for w := range g.windows {
					if m := &g.measures[g.windows[w].measure]; m.keep != keepNone {
						l.kepts[w].merge(m, some[w])
					} else {
						l.totals[w].add(g.sumWindow(&g.windows[w], pages[:last-first+1], first, tile))
					}
				}
			}
			p.fillOutputRow(&l.batchState, g, i)
		}
	}
	p.findLostValues(l, of, now)
	if err := p.checkHistorySize(&l.batchState); err != nil {
		return nil, err
	}
	fields, all := slices.Clone(rows.Schema().Fields()), slices.Clone(rows.Columns())
	for i := range p.columns {
		if rows.Schema().HasField(p.columns[i].name) {
			continue
		}
		a := p.outputArray(&l.batchState, i, int64(n))
		defer a.Release()
		fields, all = append(fields, arrow.Field{Name: p.columns[i].name, Type: a.DataType(), Nullable: true}), append(all, a)
	}
	for i := range p.exact {
		t := p.exact[i].outputType(len(of) > 0 && of[0].exact.inputs[p.exact[i].input].widened)
		a := array.MakeArrayOfNull(memory.DefaultAllocator, t, n)
		defer a.Release()
		fields, all = append(fields, arrow.Field{Name: p.exact[i].name, Type: t, Nullable: true}), append(all, a)
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), all, int64(n)), nil
}

// Needs returns the distinct columns of the topic that the plan reads, apart from the rows' time, label and id.
func (p *Plan) Needs() []arrow.Field { return p.neededColumns(false) }

// QueryInputColumns returns those columns of Needs that Look reads.
func (p *Plan) QueryInputColumns() []arrow.Field { return p.neededColumns(true) }

func (p *Plan) neededColumns(request bool) []arrow.Field {
	var names []string
	for i := range p.groups {
		if !p.groups[i].hasAggregates() {
			continue
		}
		names = append(names, p.groups[i].keyColumns()...)
		if p.groups[i].label || request && p.groups[i].isSeasonal() {
			continue
		}
		for _, m := range p.groups[i].measures {
			names = append(names, m.inputColumns()...)
		}
		if h := p.groups[i].history; h != nil && !(request && h.ofUser) {
			names = append(names, h.of.inputColumns()...)
		}
	}
	for i := range p.inputs {
		names = slices.Concat(names, p.inputs[i].key.keyColumns(), p.inputs[i].of.inputColumns())
	}
	slices.Sort(names)
	var out []arrow.Field
	for _, name := range slices.Compact(names) {
		out = append(out, p.schema.Field(p.schema.FieldIndices(name)[0]))
	}
	return out
}

// inputColumns returns the topic's columns that the measure reads.
func (m *pageSection) inputColumns() []string {
	switch {
	case m.of != nil:
		return m.of.Columns()
	case m.column == AllRows:
		return nil
	}
	return []string{m.column}
}

// TimeFields returns the topic's columns from which the rows' times are derived.
func (p *Plan) TimeFields() []arrow.Field {
	if p.time == nil {
		return nil
	}
	return p.time.Fields()
}
