package windowed

import (
	"fmt"
)

// Most users have few events, so task.HistoryColumn does not give each a whole page. Its group has a table for each of a few sizes.
// A page starts in the smallest. Once it is full, it is copied to the next table under the same id, and the smaller page is no longer
// read or written. All sizes have the layout of history.go, and expire together.

// shortHistorySlots lists the numbers of slots of the smaller pages.
var shortHistorySlots = [...]int{8, 48}

// A pageSize is one of the tables of a history.
type pageSize struct {
	table, slots int
}

// addShortHistoryTables gives a group its sizes. The group's own table must hold its whole pages.
func (p *Plan) addShortHistoryTables(g *aggregateGroup) {
	h := g.history
	for _, slots := range shortHistorySlots {
		if slots < h.slots {
			words := historyHead + slots*h.width
			h.sizes = append(h.sizes, pageSize{len(p.tables), slots})
			p.tables = append(p.tables, Table{Name: fmt.Sprintf("%s%d", userHistoryTable, words), Dim: words + tail, Lasts: p.tables[g.table].Lasts})
		}
	}
	h.sizes = append(h.sizes, pageSize{g.table, h.slots})
}

// userHistoryTable is the name prefix of these tables. No other group shares them.
const userHistoryTable = "history.user."

// largestPage returns the largest size of a page that exists, or nil. find returns the page in a table, or nil.
func (h *historyLayout) largestPage(find func(table int) []float32) (page []float32, size int) {
	for size = len(h.sizes) - 1; size >= 0; size-- {
		if page = find(h.sizes[size].table); page != nil {
			break
		}
	}
	return page, size
}

// pageWithRoom returns the page to which a value can be added, or nil if a table is full. create is like find, and adds a
// page that does not exist.
func (h *historyLayout) pageWithRoom(find, create func(table int) []float32) []float32 {
	page, size := h.largestPage(find)
	if page != nil && (int(page[0]) < h.sizes[size].slots || size == len(h.sizes)-1) {
		return page
	}
	larger := create(h.sizes[size+1].table)
	if page != nil && larger != nil {
		copy(larger, page[:historyHead+int(page[0])*h.width])
	}
	return larger
}

// grows reports whether the group's pages have several sizes.
func (g *aggregateGroup) grows() bool { return g.history != nil && g.history.sizes != nil }

// findPage returns a page of the group, or nil.
func (m *Pages) findPage(g *aggregateGroup, id uint64) []float32 {
	if !g.grows() {
		return m.tables[g.table].find(id)
	}
	page, _ := g.history.largestPage(func(table int) []float32 { return m.tables[table].find(id) })
	return page
}

// pageToAddTo returns the page of the group to which a row is added, or nil if its table is full.
func (m *Pages) pageToAddTo(g *aggregateGroup, id uint64, until int64) []float32 {
	if !g.grows() {
		return m.tables[g.table].findOrCreate(id, until, &m.clock)
	}
	return g.history.pageWithRoom(
		func(table int) []float32 { return m.tables[table].find(id) },
		func(table int) []float32 { return m.tables[table].findOrCreate(id, until, &m.clock) },
	)
}

// askForAllSizes lists the pages of each growing history in all of its tables, in the same order.
func (p *Plan) askForAllSizes(a *Asked) {
	for k := range p.groups {
		if g := &p.groups[k]; g.grows() {
			for _, size := range g.history.sizes {
				a.IDs[size.table], a.own[size.table] = append(a.IDs[size.table][:0], a.IDs[g.table]...), a.own[g.table]
			}
		}
	}
}

// pulledPage returns the page at an index among the pulled pages of a table, or nil if it does not exist.
func (p *Plan) pulledPage(pages [][]float32, table int, place int32) []float32 {
	dim := p.tables[table].Dim
	if page := pages[table][int(place)*dim:][:dim]; isPageInitialized(page) {
		return page
	}
	return nil
}

// findPulledPage is like Pages.findPage, for pulled pages.
func (p *Plan) findPulledPage(g *aggregateGroup, pages [][]float32, place int32) []float32 {
	if !g.grows() {
		return p.pulledPage(pages, g.table, place)
	}
	page, _ := g.history.largestPage(func(table int) []float32 { return p.pulledPage(pages, table, place) })
	return page
}

// pulledPageToAddTo is like Pages.pageToAddTo, for pulled pages.
func (p *Plan) pulledPageToAddTo(a *Asked, g *aggregateGroup, pages [][]float32, place int32, until int64) []float32 {
	create := func(table int) []float32 { return a.writablePage(pages[table], p.tables[table].Dim, place, until) }
	if !g.grows() {
		return create(g.table)
	}
	return g.history.pageWithRoom(func(table int) []float32 { return p.pulledPage(pages, table, place) }, create)
}
