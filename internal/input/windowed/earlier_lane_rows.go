package windowed

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/feature"
)

// The lanes of a round all pull the pages that the previous round left, but a lane's rows must also see the rows of the
// round's earlier lanes. Each lane therefore first adds those rows to the pages that it has pulled, in log order, and
// ignores the rows of other pages. A server stores the lanes' pages in ascending order of lanes. The last lane that
// writes a page has seen all of the round's rows for it, so the page ends as one lane would have left it.
//
// # Windows in a job with lanes
//
// A job has one set of pages for all partitions, so the windows' key need not be the topic's.
//
// The lanes share these pages (PROTOCOL 42), because pages do not depend on the weights.
//
// The judge, the replicas and tidemill features merge the partitions by the same rule (reader.go). They do not read the job's recorded
// order, because they must also work while the job is paused or over.
//
// Rejected:
//   - Several lanes where the topic's key is the windows' key. A sample at submit cannot show that later rows keep that key, and added
//     partitions move keys.
//   - Pages at the owners of their keys. That needs a shuffle per key, and state outside the servers with its own snapshots and handover. A
//     busy key would overload its owner.
//   - Pages in the sequencer. One process would compute and hold all windows.
//
// Limits. At a staleness other than 0 there are no rounds, so a job with pages has one lane. A job with pages ignores train.order: off.

// earlierLaneRows holds the rows of a round that precede a lane's own.
type earlierLaneRows struct {
	batchState
	needs []earlierLaneRowNeed      // indexed by row
	hits  [][]earlierLaneRowAndPage // the rows that belong to a pulled page, by group, in log order
}

// earlierLaneRowNeed is what a lane has to compute for an earlier row. Each value includes those before it.
type earlierLaneRowNeed uint8

const (
	_ earlierLaneRowNeed = iota // the row is not needed
	// needsIDs marks a row that belongs to a pulled page of an aggregate. It is added unless it is a repeat or an update.
	needsIDs
	// needsAggregates marks a record with the same updates.id as one of the lane's, which may get its aggregates.
	needsAggregates
)

// earlierLaneRowAndPage names an earlier row, and the index in Asked.IDs of the page that it is added to.
type earlierLaneRowAndPage struct{ row, place int32 }

// SourceColumnNames returns the topic's columns that determine what a row adds to the pages.
func (p *Plan) SourceColumnNames() []string {
	names := slices.Concat(p.IDColumns(), p.LabelColumns(), p.counted.columns(), p.trained.columns())
	for _, f := range slices.Concat(p.Needs(), p.TimeFields()) {
		names = append(names, f.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// listPagesForEarlierLaneRows finds those of the round's earlier rows that change a page in a.IDs, and adds to a.IDs the pages that
// are needed to decide how.
func (p *Plan) listPagesForEarlierLaneRows(a *Asked, rows arrow.RecordBatch) error {
	e := &a.earlier
	rows = feature.DropRows(rows, p.rowsSkippedInLog(rows))
	defer rows.Release()
	if err := p.extractInputs(&e.batchState, rows); err != nil {
		return err
	}
	e.needs, e.hits = resize(e.needs, len(e.times)), resize(e.hits, len(p.groups))
	clear(e.needs)
	if p.hasFirstRecordGroup() {
		for _, h := range p.findEarlierLaneRowsOnPages(a, len(p.groups)-1) {
			if !e.records.anonymous[h.row] {
				e.needs[h.row] = needsAggregates
			}
		}
	}
	for k := range p.groups {
		if !p.groups[k].hasAggregates() {
			continue
		}
		if p.hasFirstRecordGroup() {
			p.listEarlierLanePagesByNeed(a, k, needsAggregates)
		}
		for _, h := range p.findEarlierLaneRowsOnPages(a, k) {
			e.needs[h.row] = max(e.needs[h.row], needsIDs)
		}
	}
	for k := range p.groups {
		if !p.groups[k].hasAggregates() {
			p.listEarlierLanePagesByNeed(a, k, needsIDs)
			p.findEarlierLaneRowsOnPages(a, k)
		}
	}
	return nil
}

// listEarlierLanePagesByNeed adds to a.IDs the pages of group k for the earlier rows that have at least the given need.
func (p *Plan) listEarlierLanePagesByNeed(a *Asked, k int, least earlierLaneRowNeed) {
	e, ids, mix := &a.earlier, &a.IDs[p.groups[k].table], pageIDSaltForPartition(a.partition)
	for i, ms := range e.times {
		if e.needs[i] < least {
			continue
		}
		key, x := e.groups[k].keys[i], p.pageSpanAtTime(&e.batchState, k, ms)
		a.sets[k].findOrAdd(ids, pageID(key, x.own)^mix)
		for j := range x.pageCount() {
			a.sets[k].findOrAdd(ids, pageID(key, x.pageNumberAt(j))^mix)
		}
	}
}

// findEarlierLaneRowsOnPages records and returns the earlier rows whose page of group k is in a.IDs.
func (p *Plan) findEarlierLaneRowsOnPages(a *Asked, k int) []earlierLaneRowAndPage {
	e, ids, mix := &a.earlier, a.IDs[p.groups[k].table], pageIDSaltForPartition(a.partition)
	hits, keys := e.hits[k][:0], e.groups[k].keys
	for i, ms := range e.times {
		if place, ok := a.sets[k].find(ids, pageID(keys[i], p.pageSpanAtTime(&e.batchState, k, ms).own)^mix); ok {
			hits = append(hits, earlierLaneRowAndPage{int32(i), place})
		}
	}
	e.hits[k] = hits
	return hits
}

// pageSpanAtTime returns the pages of group k that a row at time ms reads and is added to.
func (p *Plan) pageSpanAtTime(m *batchState, k int, ms int64) labelPageSpan {
	g := &p.groups[k]
	if g.readsPagesBeforeAddingRow() {
		return p.labelPageSpan(m, k, ms)
	}
	x := m.pageRangeAt(k, g, ms)
	return labelPageSpan{own: x.last, slot: x.tile - x.last*pageTiles, first: x.first, last: x.last + x.later, tile: x.tile}
}

// remapPageIndexes updates the indexes of pages after a.IDs has been sorted. a.moved holds the new index for each old one.
func (e *earlierLaneRows) remapPageIndexes(p *Plan, a *Asked) {
	for k := range p.groups {
		g, moved := &p.groups[k], a.moved[p.groups[k].table]
		for i := range e.hits[k] {
			e.hits[k][i].place = moved[e.hits[k][i].place]
		}
		if g.ids || p.hasFirstRecordGroup() { // addEarlierLaneRowsToGroup looks up further pages of these groups
			a.sets[k].remapIndexes(moved)
		}
	}
}

// addEarlierLaneRowsToPages adds the round's earlier rows to the pulled pages.
func (p *Plan) addEarlierLaneRowsToPages(a *Asked, pages [][]float32) {
	e := &a.earlier
	var records [][]float32 // the page of each row's updates.id, if it was pulled
	if p.hasFirstRecordGroup() {
		records = p.classifyEarlierLaneRecords(a, pages[p.groups[len(p.groups)-1].table])
	}
	for k := range p.windowGroupCount() {
		p.addEarlierLaneRowsToGroup(a, k, pages[p.groups[k].table])
	}
	if records != nil {
		p.reuseFirstRecordAggregates(&e.batchState, func(i int) []float32 {
			if e.needs[i] < needsAggregates {
				return nil
			}
			return records[i]
		})
	}
}

// classifyEarlierLaneRecords classifies the earlier records by the pulled pages of the last group, and returns each record's page.
func (p *Plan) classifyEarlierLaneRecords(a *Asked, all []float32) [][]float32 {
	e, k := &a.earlier, len(p.groups)-1
	g, pages := &p.groups[k], make([][]float32, len(e.times))
	for _, h := range e.hits[k] {
		pages[h.row] = a.writablePage(all, p.tables[g.table].Dim, h.place, e.times[h.row]+g.horizon)
		e.records.classifyFirstOrUpdate(int(h.row), pages[h.row])
	}
	return pages
}

// addEarlierLaneRowsToGroup adds the earlier rows to the pulled pages of group k. It computes the group's columns only for the rows that
// need them.
func (p *Plan) addEarlierLaneRowsToGroup(a *Asked, k int, all []float32) {
	e, g := &a.earlier, &p.groups[k]
	m, r, dim := &e.batchState, &e.groups[k], p.tables[g.table].Dim
	least := needsAggregates
	if g.ids {
		least = needsIDs
	}
	for _, h := range e.hits[k] {
		i := int(h.row)
		x := p.pageSpanAtTime(m, k, e.times[i])
		own := a.writablePage(all, dim, h.place, g.pageExpiry(x.own))
		if e.needs[i] >= least {
			r.pages = p.appendPulledPagesOfKey(r.pages[:0], a, k, r.keys[i], x, all)
			pages := r.pages
			if !g.readsPagesBeforeAddingRow() {
				p.addRowAndComputeColumns(m, k, i, pages, x.first, x.tile)
				continue
			}
			e.padWithEmptyHistories(g, i)
			p.computeLabelWindows(m, k, i, x, pages, p.labelDelayRows())
		}
		switch {
		case own == nil:
		case g.readsPagesBeforeAddingRow():
			g.addLabel(own, x, r, i, e.times[i])
		default:
			g.add(own, int(x.slot), r, i)
		}
	}
	if p.hasFirstRecordGroup() {
		e.padWithEmptyHistories(g, len(e.times))
	}
}

// padWithEmptyHistories gives the earlier rows before row i that have no history of group g yet an empty one.
func (e *earlierLaneRows) padWithEmptyHistories(g *aggregateGroup, i int) {
	if g.history == nil {
		return
	}
	for l := &e.outputs[g.columns[0]].list; len(l.rows) <= i; {
		l.endRow()
	}
}

// appendPulledPagesOfKey appends the pages that span x lists for a key in group k to dst, with nil for those that were never written.
func (p *Plan) appendPulledPagesOfKey(dst [][]float32, a *Asked, k int, key uint64, x labelPageSpan, all []float32) [][]float32 {
	t := p.groups[k].table
	dim, mix := p.tables[t].Dim, pageIDSaltForPartition(a.partition)
	for j := range x.pageCount() {
		place, _ := a.sets[k].find(a.IDs[t], pageID(key, x.pageNumberAt(j))^mix)
		page := all[int(place)*dim:][:dim]
		if !isPageInitialized(page) {
			page = nil
		}
		dst = append(dst, page)
	}
	return dst
}

// writablePage returns the pulled page at an index, ready for a row to be added, or nil if the table has no space for it. until
// is the expiry time of a new page.
func (a *Asked) writablePage(all []float32, dim int, place int32, until int64) []float32 {
	page := all[int(place)*dim:][:dim]
	if page[dim-1] == NoRoom {
		return nil
	}
	if !isPageInitialized(page) {
		initPage(page, until, a.partition)
	}
	return page
}
