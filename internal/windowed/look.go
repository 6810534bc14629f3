package windowed

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/feature"
)

// Looker has the buffers of Look, for one goroutine at a time.
type Looker struct {
	making
	// Request says that the rows are one request, and that the pages hold only labels which have arrived. A delay in rows has then
	// passed already for the request's last row.
	Request bool
	own     []float32 // the row's own page, with the row
}

// Look returns rows with the columns that they lack, each as it would be if the row came next; nothing is remembered. Several may look
// at the same pages, those of all partitions, while nobody writes them. A row without a time has that of now, in Unix milliseconds.
// The caller releases the result; rows is untouched, and needs no other columns than Needs returns.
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
	l.WholeSums, l.looking = len(of) > 0 && of[0].WholeSums, true
	if err := p.prepare(&l.making, rows); err != nil {
		return nil, err
	}
	var pages [mostPages][]float32
	for i, ms := range l.times {
		for k := range p.groups {
			g := &p.groups[k]
			if g.ids { // a request is never a repeat
				l.made[0].valid[i] = false
				continue
			}
			if g.readsFirst() {
				p.lookLabel(l, of, k, i)
				continue
			}
			x := l.span(k, g, ms)
			tile, first, last := x.tile, x.first, x.last
			l.totals, l.kepts = resize(l.totals, len(g.windows)), resize(l.kepts, len(g.windows))
			clear(l.totals)
			clear(l.kepts)
			some := make([]kept, len(g.windows))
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
				g.looks(some, pages[:last-first+1], first, tile, ms, true)
				if !added { // the row comes where its key is
					copy(l.own, pages[last-first])
					g.add(l.own, int(tile-last*pageTiles), &l.groups[k], i)
					pages[last-first], added = l.own, true
				}
				g.looks(some, pages[:last-first+1], first, tile, ms, false)
				for w := range g.windows {
					if m := &g.measures[g.windows[w].measure]; m.keep != keepNone {
						l.kepts[w].join(m, some[w])
					} else {
						l.totals[w].add(g.total(&g.windows[w], pages[:last-first+1], first, tile))
					}
				}
			}
			p.fill(&l.making, g, i)
		}
	}
	if err := p.checkSize(&l.making); err != nil {
		return nil, err
	}
	fields, all := slices.Clone(rows.Schema().Fields()), slices.Clone(rows.Columns())
	for i := range p.columns {
		if rows.Schema().HasField(p.columns[i].name) {
			continue
		}
		a := p.array(&l.making, i, int64(n))
		defer a.Release()
		fields, all = append(fields, arrow.Field{Name: p.columns[i].name, Type: a.DataType(), Nullable: true}), append(all, a)
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), all, int64(n)), nil
}

// Needs returns the topic's columns that the plan reads beside the rows' time, label and id, each once.
func (p *Plan) Needs() []arrow.Field {
	var names []string
	for i := range p.groups {
		if p.groups[i].ids {
			continue
		}
		if names = append(names, p.groups[i].by...); p.groups[i].label {
			continue
		}
		for _, m := range p.groups[i].measures {
			names = append(names, m.columns()...)
		}
		if h := p.groups[i].history; h != nil {
			names = append(names, h.of.columns()...)
		}
	}
	slices.Sort(names)
	var out []arrow.Field
	for _, name := range slices.Compact(names) {
		out = append(out, p.schema.Field(p.schema.FieldIndices(name)[0]))
	}
	return out
}

// columns returns the topic's columns that the measure reads.
func (m *measure) columns() []string {
	switch {
	case m.of != nil:
		return m.of.Columns()
	case m.column == AllRows:
		return nil
	}
	return []string{m.column}
}

// TimeFields returns the topic's columns that the rows' times are made of.
func (p *Plan) TimeFields() []arrow.Field {
	if p.time == nil {
		return nil
	}
	return p.time.Fields()
}
