package windowed

import (
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// This file holds the rule for requests about past events.
//
// A row is live if its time is near the time of the request, or at most liveLateness and time.max_out_of_order before the log's
// present. It gets the values that it would get as the log's next row. Any other row is past, and must get the values of its time.
// The pages cannot give these if they count the event itself or later rows in a tile that it reads, or if they lack rows of its window.

// liveLateness allows for queues, retries and the skew of clocks.
const liveLateness = 10 * time.Minute

// lateness returns how far a live row may lie behind the present, in milliseconds.
func (p *Plan) lateness() int64 { return (p.slack + liveLateness).Milliseconds() }

// Coverage describes the rows of a log that a follower's pages have not seen, because they precede the position at which it started.
// Times are in Unix milliseconds.
type Coverage struct {
	Present int64 // result of PresentTime for the rows before that position
	Begins  int64 // time before which the log never had rows
	Unread  int64 // time before which rows were skipped
	Expired int64 // pages that expired before this time may be missing from the restored snapshot
	// Restored is a time that no row in the restored snapshot exceeds.
	Restored int64
}

// FullCoverage returns the Coverage of pages that have seen a log from its start.
func FullCoverage() Coverage { return Coverage{minTime, minTime, minTime, minTime, minTime} }

// PresentTime returns the event time that a log has reached, given the times of its latest rows. It ignores up to eight of the newest
// times if they are far ahead of the others, because a producer's clock may be wrong.
func PresentTime(latest []int64) int64 {
	if len(latest) < 2 {
		return minTime
	}
	var buffer [10]int64
	newest, oldest := buffer[:0], latest[0] // newest is in ascending order
	for _, ms := range slices.Backward(latest) {
		oldest = min(oldest, ms)
		if len(newest) < cap(newest)-1 || ms > newest[0] {
			at, _ := slices.BinarySearch(newest, ms)
			if newest = slices.Insert(newest, at, ms); len(newest) == cap(newest) {
				newest = slices.Delete(newest, 0, 1)
			}
		}
	}
	at := len(newest) - 2
	for len(latest) >= 2*len(newest) && newest[at]-newest[0] > newest[0]-oldest {
		at--
	}
	if at == len(newest)-2 && newest[at+1]-newest[at] <= newest[at]-newest[0] { // in a slow log, the newest time is no outlier
		at++
	}
	return newest[at]
}

// A LostValue is an aggregate of a past row that the pages cannot give.
type LostValue struct {
	Row    int
	Time   int64 // the row's time, in Unix milliseconds
	Column string
	// Nullable is set if the true value may be null. A count never is.
	Nullable bool
}

// findLostValues lists in l.Lost the aggregates of past rows that the pages cannot give, and makes them null. It follows the
// computation of the rows in Look. now is the time of the request.
func (p *Plan) findLostValues(l *Looker, of []*Pages, now int64) {
	l.Lost = l.Lost[:0]
	if l.Coverage == nil || p.time == nil {
		return
	}
	lateness := p.lateness()
	present, known := l.Coverage.Present, false
	for i, ms := range l.times {
		if ms >= now-lateness && ms <= now+lateness {
			continue
		}
		for h := 0; !known && h < len(of); h++ {
			present = max(present, PresentTime(of[h].clock.latest()))
		}
		known = true
		if ms >= present-lateness || p.isLiveDate(ms, present, now) || isLiveHour(ms, present, of) {
			continue
		}
		for k := range p.windowGroupCount() {
			g := &p.groups[k]
			if g.ids || !slices.ContainsFunc(of, func(m *Pages) bool { return p.losesValues(l, m, k, i) }) {
				continue
			}
			for _, c := range g.columns {
				l.outputs[c].valid[i] = false
				l.Lost = append(l.Lost, LostValue{Row: i, Time: ms, Column: p.columns[c].name, Nullable: p.columns[c].kind != kindCount})
			}
		}
	}
}

// isLiveDate reports whether a row's time and the log's present are dates, and the row is at most one day behind the log or the request.
// A row that is a little late has yesterday's date just after midnight.
func (p *Plan) isLiveDate(ms, present, now int64) bool {
	const longestDay = 25 * hour
	if present-ms > longestDay && max(now-ms, ms-now) > longestDay {
		return false
	}
	local, _ := zone.New(p.spec.Time.Zone) // Compile has checked the zone
	isDate := func(ms int64) bool {
		return ms%day.Milliseconds() == 0 || series.ToLocalMillis(local, ms)%day.Milliseconds() == 0
	}
	return isDate(ms) && isDate(present)
}

// isLiveHour is like isLiveDate, for a log whose times are whole hours.
func isLiveHour(ms, present int64, of []*Pages) bool {
	const finestZoneOffset = hour / 4
	isBetweenHours := func(t int64) bool { return (t-present)%hour != 0 }
	return present-ms == hour && present%finestZoneOffset == 0 &&
		!slices.ContainsFunc(of, func(m *Pages) bool { return slices.ContainsFunc(m.clock.latest(), isBetweenHours) })
}

// losesValues reports whether m cannot give the values of group k that row i had at its time.
func (p *Plan) losesValues(l *Looker, m *Pages, k, i int) bool {
	g, ms := &p.groups[k], l.times[i]
	if g.label && p.labels.delay.Forever {
		return false
	}
	if g.ring > 0 { // a ring holds only the newest labels
		return true
	}
	var x labelPageSpan
	if g.readsPagesBeforeAddingRow() {
		x = p.labelPageSpan(&l.batchState, k, ms)
	} else {
		x.tile, x.first, x.last = g.pageRangeAt(series.ToLocalMillis(l.groups[k].zone, ms))
		x.own, x.slot = x.last, x.tile-x.last*pageTiles
	}
	pages, _ := l.groups[k].findPages(m, g, l.groups[k].keys[i], &x)
	for j, page := range pages {
		n := x.pageNumberAt(j)
		start, end := n*pageTiles*g.tile, (n+1)*pageTiles*g.tile
		if clock := l.groups[k].zone; g.local && clock != nil {
			start, end = clock.ToInstant(1000*start)/1000, clock.ToInstant(1000*end)/1000
		}
		expired := page == nil && g.pageExpiry(n) < max(m.tables[g.table].swept, l.Coverage.Expired)
		switch {
		case end > l.Coverage.Begins && (expired || start < l.Coverage.Unread):
			return true
		case page == nil || g.series:
		case g.history != nil:
			if g.history.losesValues(page, start, ms) {
				return true
			}
		case n == x.own && x.tile == x.currentRowTile() && g.hasRows(page, int(x.slot)):
			knowsTimes := m.watermark != nil && !g.readsPagesBeforeAddingRow()
			if !knowsTimes || ms-p.lateness() <= l.Coverage.Restored || ms <= m.tables[g.table].newestTime(pageID(l.groups[k].keys[i], n)) {
				return true
			}
		}
	}
	return false
}

// noteTime records that the page in a slot has counted a row of the time ms.
func (t *pageTable) noteTime(slot uint32, ms int64) {
	for int(slot) >= len(t.newest) {
		t.newest = append(t.newest, minTime)
	}
	t.newest[slot] = max(t.newest[slot], ms)
}

// newestTime returns a time that no row exceeds which a follower has added to a page.
func (t *pageTable) newestTime(id uint64) int64 {
	if slot := t.index[id]; int(slot) < len(t.newest) {
		return t.newest[slot]
	}
	return minTime
}

// hasRows reports whether a tile of one of the group's pages has counted a row.
func (g *aggregateGroup) hasRows(page []float32, tile int) bool {
	return slices.ContainsFunc(g.measures, func(m pageSection) bool { return page[m.at+tile] != 0 })
}

// losesValues reports whether a page that begins at the time start holds the value of an event at time ms or a later one that the event
// would read, or has dropped values that it needs.
func (h *historyLayout) losesValues(page []float32, start, ms int64) bool {
	_, newest := h.timeRange(ms)
	newer := h.countNewerValues(page, newest-start)
	return h.countNewerValues(page, ms-1-start) > newer || (page[1] != 0 && int(page[0])-newer < h.n)
}
