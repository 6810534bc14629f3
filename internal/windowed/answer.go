package windowed

import (
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
)

// This file makes the columns of a whole batch whose pages were asked for. It does what see does row by row, but measure by measure: a
// loop that does little for each row lets the processor fetch the next ones' pages meanwhile. Groups share nothing, so several
// processors may make them.

// answering is the scratch of Answer for one goroutine, about the rows of one tile.
type answering struct {
	Counts
	at    []int32 // of each row: where its pages begin, those before its own and then that; or absent
	found []total // of each row, by window of the measure
	cover []cover // of those windows
}

// absent stands for a page that nobody has begun, or that there is no room for.
const absent = -1

// cover is which tiles of one of its rows' pages a window sees: [from, to).
type cover struct {
	window, page, from, to int
	summed                 bool
}

// shareRows is how many rows of how many groups are worth another processor: far more than waking one takes.
const shareRows = 1024

// Answer returns the rows that were asked for with the columns, and adds them to pages: by table those of IDs, one after the other.
// The caller releases the result; rows is untouched.
func (p *Plan) Answer(a *Asked, pages [][]float32, rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if a.answering == nil {
		a.answering = make([]answering, a.Cores.N())
	}
	var next atomic.Int32
	if p.dedups() { // the other groups need its result
		p.group(a, &a.answering[0], 0, pages[0])
		next.Store(1)
	}
	hands := a.Cores.Spread(min(len(a.answering), len(p.groups)*len(a.times)/shareRows), func(hand int) {
		w := &a.answering[hand]
		w.Counts = Counts{}
		for k := int(next.Add(1)) - 1; k < len(p.groups); k = int(next.Add(1)) - 1 {
			p.group(a, w, k, pages[p.groups[k].table])
		}
	})
	a.Counts = Counts{Long: a.long()}
	for i := range hands {
		a.Counts.Add(a.answering[i].Counts)
	}
	for t, n := range a.own {
		dim := p.tables[t].Dim
		a.Written[t] = a.Written[t][:0]
		for place := range n {
			if pages[t][(place+1)*dim-1] != NoRoom {
				a.Written[t] = append(a.Written[t], int32(place))
			}
		}
	}
	return p.join(&a.making, rows)
}

// group makes the columns of a group.
func (p *Plan) group(a *Asked, w *answering, k int, pages []float32) {
	g, n := &p.groups[k], len(a.times)
	if g.readsFirst() {
		p.answerLabels(a, w, k, pages)
		return
	}
	before, own := a.before[a.begin[k]:a.begin[k+1]], a.last[k*n:(k+1)*n]
	for from := 0; from < n; { // nearly all rows of a batch are of one tile, or of two
		x := a.span(k, g, a.times[from])
		to := from + 1
		for to < n && a.times[to] >= x.from && a.times[to] < x.to {
			to++
		}
		earlier := int(x.last-x.first) * (to - from)
		w.find(g, x, own[from:to], before[:earlier], pages, p.tables[g.table].Dim, a.partition)
		for m := range g.measures {
			if g.measures[m].keep != keepNone {
				w.keep(p, a, k, m, x, from, to, pages)
				continue
			}
			w.measure(g, m, x, &a.groups[k], from, to, pages)
			w.fill(p, a.made, g, m, from, to)
		}
		before, from = before[earlier:], to
	}
}

// find notes where the pages of rows are, whose places are own and before, and begins those that a row is the first of.
func (w *answering) find(g *group, x *span, own, before []int32, pages []float32, wide, partition int) {
	dim, each := int32(wide), int(x.last-x.first)
	w.at = resize(w.at, len(own)*(each+1))
	to := w.at
	for i, place := range own {
		for j, b := range before[i*each:][:each] {
			at := b * dim
			if pages[at+dim-1] <= 0 {
				at = absent
			}
			to[j] = at
		}
		at := place * dim
		switch last := pages[at+dim-1]; {
		case last == NoRoom:
			w.Forgotten += int64(len(g.columns))
			at = absent
		case last <= 0:
			begin(pages[at:at+dim], g.until(x.last), partition)
		}
		to[each] = at
		to = to[each+1:]
	}
}

// measure adds what rows have of measure k to their pages, and makes the totals of its windows.
func (w *answering) measure(g *group, k int, x *span, r *reading, from, to int, pages []float32) {
	m, own, values := &g.measures[k], int(x.last-x.first), r.values[k]
	tile, windows := int(x.tile-x.last*pageTiles), 0
	w.cover = w.cover[:0]
	for i := range g.windows {
		win := &g.windows[i]
		if win.measure != k {
			continue
		}
		for page := range own + 1 {
			if from, to := win.covers(x.tile, x.first+int64(page)); from < to {
				w.cover = append(w.cover, cover{windows, page, from, to, win.summed})
			}
		}
		windows++
	}
	w.found = resize(w.found, windows*(to-from))
	clear(w.found)
	totals := w.found
	for i := from; i < to; i++ {
		at := w.at[(i-from)*(own+1):][:own+1]
		if at[own] == absent {
			totals = totals[windows:]
			continue
		}
		one := 0.0
		if values != nil {
			one = values[i]
		}
		if one == one && !r.repeats(i) && !m.add(pages[int(at[own])+m.at:], tile, one, r.wholeSums) {
			w.Beyond++
		}
		for _, c := range w.cover {
			if b := at[c.page]; b != absent {
				totals[c.window].take(pages[int(b)+m.at:], c.from, c.to, c.summed)
			}
		}
		totals = totals[windows:]
	}
}

// keep does what measure and fill do for a measure that keeps values.
func (w *answering) keep(p *Plan, a *Asked, group, k int, x *span, from, to int, all []float32) {
	g, own := &p.groups[group], int(x.last-x.first)
	m, tile := &g.measures[k], int(x.tile-x.last*pageTiles)
	var pages [mostPages][]float32
	for i := from; i < to; i++ {
		at := w.at[(i-from)*(own+1):][:own+1]
		for j, b := range at {
			if pages[j] = nil; b != absent {
				pages[j] = all[b:]
			}
		}
		add := func() {
			if r := &a.groups[group]; !r.repeats(i) {
				m.put(pages[own][m.at:], tile, &r.raws[k], i)
			}
		}
		if at[own] != absent && !m.keep.before() {
			add()
		}
		for _, c := range g.columns {
			of := &p.columns[c]
			if of.measure != k {
				continue
			}
			if a.made[c].valid[i] = false; at[own] != absent {
				a.made[c].keep(i, m, m.look(&g.windows[of.window], pages[:own+1], x.first, x.tile, a.times[i]), a.times[i])
			}
		}
		if at[own] != absent && m.keep.before() {
			add()
		}
	}
}

// fill makes the columns of a measure of its totals.
func (w *answering) fill(p *Plan, all []made, g *group, k, from, to int) {
	windows := len(w.found) / (to - from)
	each := len(w.at) / (to - from)
	window := -1
	for i := range g.windows {
		if g.windows[i].measure != k {
			continue
		}
		window++
		for _, c := range g.columns {
			if p.columns[c].window != i {
				continue
			}
			made, what := &all[c], &p.columns[c]
			for i := from; i < to; i++ {
				if w.at[(i-from+1)*each-1] == absent {
					made.valid[i] = false
				} else {
					made.set(i, what, w.found[(i-from)*windows+window])
				}
			}
		}
	}
}
