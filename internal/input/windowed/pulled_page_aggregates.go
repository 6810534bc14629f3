package windowed

import (
	"strings"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
)

// This file computes the aggregates of a whole batch from pages that were pulled from parameter servers. It gives the
// same result as addRowAndComputeColumns, but works on one input column (measure) at a time instead of one row at a time. A short
// loop body lets the CPU prefetch the pages of the next rows. Groups share no state, so they can be computed in
// parallel.

// tileComputeScratch is one goroutine's scratch space in Answer. It covers consecutive rows of one tile.
type tileComputeScratch struct {
	Counts
	// at holds offsets into the buffer of pulled pages. For each row it lists the earlier pages that the row reads, and
	// then the page that the row is added to. The constant absent marks a missing page.
	at    []int32
	found []windowTotal // totals of the current measure, indexed by row and then by window
	cover []tileRange   // tile ranges that the current measure's windows cover
}

// absent is the offset of a page that was never written, or for which the table has no space.
const absent = -1

// tileRange is the range of tiles [from, to) that a window reads in one of a row's pages.
type tileRange struct {
	window, page, from, to int
	summed                 bool
}

// shareRows is the amount of work, in rows times groups, that justifies one more goroutine. That much work takes far
// longer than waking the goroutine.
const shareRows = 1024

// Answer returns rows with their windowed aggregates, and adds the rows to pages. The argument a must come from a call
// to Ask with the same rows. For each table, pages holds the pages of a.IDs, concatenated. The caller releases the
// result; rows is not changed.
func (p *Plan) Answer(a *Asked, pages [][]float32, rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if a.scratch == nil {
		a.scratch = make([]tileComputeScratch, a.Cores.N())
	}
	if a.hasEarlier {
		p.addEarlierLaneRowsToPages(a, pages)
	}
	var next atomic.Int32
	if p.hasDedup() { // the dedup group runs first, because the other groups need its result
		p.computeGroupColumns(a, &a.scratch[0], 0, pages)
		next.Store(1)
	}
	var pageOf func(i int) []float32
	if p.hasFirstRecordGroup() {
		pageOf = p.classifyBatchFirstOrUpdate(a, pages[p.groups[len(p.groups)-1].table])
	}
	workers := a.Cores.Spread(min(len(a.scratch), len(p.groups)*len(a.times)/shareRows), func(hand int) {
		w := &a.scratch[hand]
		w.Counts = Counts{}
		for k := int(next.Add(1)) - 1; k < p.windowGroupCount(); k = int(next.Add(1)) - 1 {
			p.computeGroupColumns(a, w, k, pages)
		}
	})
	if pageOf != nil {
		p.reuseFirstRecordAggregates(&a.batchState, pageOf)
	}
	a.Counts = Counts{Long: a.countOverlongTexts()}
	for i := range workers {
		a.Counts.Add(a.scratch[i].Counts)
	}
	for t, n := range a.own {
		dim := p.tables[t].Dim
		a.Written[t] = a.Written[t][:0]
		for place := range n {
			// A history has a page in a larger table only if it needs one.
			if last := pages[t][(place+1)*dim-1]; last != NoRoom && (last > 0 || !strings.HasPrefix(p.tables[t].Name, userHistoryTable)) {
				a.Written[t] = append(a.Written[t], int32(place))
			}
		}
	}
	return p.appendOutputColumns(&a.batchState, rows)
}

// computeGroupColumns computes the output columns of the plan's k-th group of aggregates.
func (p *Plan) computeGroupColumns(a *Asked, w *tileComputeScratch, k int, tables [][]float32) {
	g, n := &p.groups[k], len(a.times)
	if g.readsPagesBeforeAddingRow() {
		p.labelWindowsFromPulledPages(a, w, k, tables)
		return
	}
	pages := tables[g.table]
	before, own := a.before[a.begin[k]:a.begin[k+1]], a.last[k*n:(k+1)*n]
	for from := 0; from < n; { // process runs of rows in the same tile; a batch usually spans one or two tiles
		x := a.pageRangeAt(k, g, a.times[from])
		to := from + 1
		for to < n && a.times[to] >= x.from && a.times[to] < x.to {
			to++
		}
		earlier := x.readOnlyPageCount() * (to - from)
		w.resolvePageOffsets(g, x, own[from:to], before[:earlier], pages, p.tables[g.table].Dim, a.partition)
		for m := range g.measures {
			if g.measures[m].keep != keepNone {
				w.computeFromStoredValues(p, a, k, m, x, from, to, pages)
				continue
			}
			w.computeWindowTotals(g, m, x, &a.groups[k], from, to, pages)
			w.fillOutputColumns(p, a.outputs, g, m, from, to)
		}
		before, from = before[earlier:], to
	}
}

// resolvePageOffsets converts page indexes to offsets in the pages buffer. The slice own has the page that each row is added to, and
// the slice before has the earlier pages that each row reads. find also initializes each page that gets its first row.
func (w *tileComputeScratch) resolvePageOffsets(g *aggregateGroup, x *pageRange, own, before []int32, pages []float32, wide, partition int) {
	dim, each := int32(wide), x.readOnlyPageCount()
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
			initPage(pages[at:at+dim], g.pageExpiry(x.last), partition)
		}
		to[each] = at
		to = to[each+1:]
	}
}

// computeWindowTotals adds the rows' values of the group's k-th input column to their pages, and computes each row's count and sum
// for every window over that column.
func (w *tileComputeScratch) computeWindowTotals(g *aggregateGroup, k int, x *pageRange, r *groupInput, from, to int, pages []float32) {
	m, own, values := &g.measures[k], x.readOnlyPageCount(), r.values[k]
	tile, windows := int(x.tile-x.last*pageTiles), 0
	w.cover = w.cover[:0]
	for i := range g.windows {
		win := &g.windows[i]
		if win.measure != k {
			continue
		}
		for page := range own + 1 {
			if from, to := win.coveredTiles(x.tile, x.page(page)); from < to {
				w.cover = append(w.cover, tileRange{windows, page, from, to, win.summed})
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
		if one == one && !r.isDuplicateOrUpdate(i) && !m.addToTile(pages[int(at[own])+m.at:], tile, one, r.wholeSums) {
			w.Beyond++
		}
		for _, c := range w.cover {
			if b := at[c.page]; b != absent {
				totals[c.window].addTiles(pages[int(b)+m.at:], c.from, c.to, c.summed)
			}
		}
		totals = totals[windows:]
	}
}

// computeFromStoredValues adds the rows to their pages and computes the output columns for measure k, if that measure stores values, such
// as a minimum, instead of sums.
func (w *tileComputeScratch) computeFromStoredValues(p *Plan, a *Asked, group, k int, x *pageRange, from, to int, all []float32) {
	g, own := &p.groups[group], x.readOnlyPageCount()
	m, tile := &g.measures[k], int(x.tile-x.last*pageTiles)
	var pages [maxPages][]float32
	for i := from; i < to; i++ {
		at := w.at[(i-from)*(own+1):][:own+1]
		for j, b := range at {
			pages[j] = nil
			if b != absent {
				pages[j] = all[b:]
			}
		}
		add := func() {
			if r := &a.groups[group]; !r.isDuplicateOrUpdate(i) && !m.storeValueInTile(pages[own][m.at:], tile, &r.raws[k], i) {
				w.Beyond++
			}
		}
		if at[own] != absent && !m.before {
			add()
		}
		for _, c := range g.columns {
			of := &p.columns[c]
			if of.measure != k {
				continue
			}
			a.outputs[c].valid[i] = false
			if at[own] != absent {
				a.outputs[c].setFromStoredValue(i, m, m.readWindow(&g.windows[of.window], pages[:own+1], x.first, x.tile, a.times[i]), a.times[i])
			}
		}
		if at[own] != absent && m.before {
			add()
		}
	}
}

// fillOutputColumns computes the output columns that aggregate the group's k-th input column, from the counts and sums of their
// windows.
func (w *tileComputeScratch) fillOutputColumns(p *Plan, all []outputColumn, g *aggregateGroup, k, from, to int) {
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
					made.setFromTotal(i, what, w.found[(i-from)*windows+window])
				}
			}
		}
	}
}
