package windowed

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// A history stores the individual recent values of a key. It is a group with one column: the aggregate "recent", or
// "lag", "first" or "last" of a text. Each of its pages spans a whole window, so a row reads two or three pages. A page
// has no tiles. It holds values with their times, newest first:
//
//	the number of slots in use | 1 if an older value was dropped | the slots
//
// A slot has the milliseconds since the page's start in two words, and then the value (history_values.go).
//
// # Histories
//
// A history is one more kind of page, so it shares storage, rewinds, expiry and the replicas' reading of the log with the aggregates.
//
// Rejected:
//   - Storing hashed ids. features, pipes and explain could not show the values, and the state would depend on the features.

const (
	// MaxRecent is the largest n of a history. It is limited because a worker pulls and pushes a key's whole page with
	// each batch.
	MaxRecent = 512
	// DefaultBytes is the default of max_bytes, the length of the longest text that a history holds. MaxBytes is its
	// upper limit.
	DefaultBytes, MaxBytes = 64, 1024
	// MaxHistoryBytes is the upper limit of n times max_bytes.
	MaxHistoryBytes = MaxRecent * DefaultBytes

	historyHead = 2
	timeWords   = 2
	// lateSlots is the number of spare slots beyond n. A late row gets its complete history if at most that many newer
	// values arrived before it.
	lateSlots = 8
	// waitingSlots is the number of slots, beyond n, for values that are younger than label.delay.
	waitingSlots = 64
)

// historyLayout describes the page layout of a history group. Times are in milliseconds.
type historyLayout struct {
	days *zone.Converter // the zone in which whole days are counted; nil if each has 24 hours

	of     pageSection // the measure that supplies the values; its kind is keepRecent, keepLag, keepFirst or keepLast
	n      int         // maximum number of values per row
	bytes  int         // maximum length of a text, in bytes; 0 for numbers
	slots  int
	width  int // number of words per slot
	within int64
	tile   int64 // a window starts at a multiple of this duration
	age    int64 // minimum age of the values that a row may read
	ties   int64 // the part of age that only hides rows with equal times, and does not move the window's start
	// ofUser is true for task.HistoryColumn. Its group has task.HistoryTimesColumn as a second column, and rows without a key
	// add no value, because they belong to no one.
	ofUser bool
	sizes  []pageSize // the tables of such a history, in ascending order of size (growing_history.go); nil for other histories
}

// isHistoryTimes reports whether a column of s is task.HistoryTimesColumn.
func isHistoryTimes(s *tidemill.Spec, m *tidemill.MemorySpec) bool {
	return m.Name == task.HistoryTimesColumn && task.History(s) != nil
}

// isText reports whether values of type t are text or bytes. t may be nil.
func isText(t arrow.DataType) bool { return t != nil && feature.IsText(t) }

// historyType returns the type of a column that is kept in a history, or nil for any other column.
func historyType(s *tidemill.Spec, m *tidemill.MemorySpec, x tidemill.Measure, schema *arrow.Schema) arrow.DataType {
	if isHistoryTimes(s, m) {
		return arrow.ListOf(arrow.PrimitiveTypes.Int64)
	}
	switch keeps[x.Kind] {
	case keepRecent:
		return arrow.ListOf(historyValueType(argumentType(x.Of, s.Stream.Topic, schema)))
	case keepLag, keepFirst, keepLast:
		if of := argumentType(x.Of, s.Stream.Topic, schema); isText(of) && !aggregatesLabelItself(s, m) {
			return historyValueType(of)
		}
	}
	return nil
}

// addHistory adds the group of a column that is kept in a history.
func (p *Plan) addHistory(m *tidemill.MemorySpec, schema *arrow.Schema, label bool) error {
	if isHistoryTimes(p.spec, m) {
		at := slices.IndexFunc(p.groups, func(g aggregateGroup) bool { return g.history != nil && g.history.ofUser })
		if at >= 0 { // otherwise the rows bring their history
			p.columns = append(p.columns, aggregateColumn{name: m.Name, kind: kindKept, group: at})
		}
		return nil
	}
	x, topic := m.Measures()[0], p.spec.Stream.Topic
	h := &historyLayout{of: pageSection{column: x.Of, keep: keeps[x.Kind], nulls: !x.Known, before: m.ExcludeCurrent || NeverHoldsCurrentRow(x.Kind)}, n: 1, slots: 1 + lateSlots, width: timeWords + 3, within: m.Within.Milliseconds(), tile: 1}
	if p.countsLocalDays(m) {
		h.days = p.time.DayZone()
	}
	h.ofUser = m.Name == task.HistoryColumn && task.Catalogue.In(p.spec)
	if n := ParseArgument(x.Of, topic, schema); n != nil {
		var err error
		if h.of.of, err = expr.Compile(n, schema, p.spec.Former, p.spec.Time.Zone); err != nil {
			return err
		}
		h.of.column = "(" + n.String() + ")"
	}
	t := argumentType(x.Of, topic, schema)
	h.of.whole = feature.IsIntegerOrBool(t)
	if isText(t) {
		h.bytes = cmp.Or(m.MaxBytes, DefaultBytes)
		h.width = timeWords + wordsNeededForText(h.bytes)
	}
	if label {
		h.age, h.of.nulls = p.labels.age, false
		if excludesTiedTimes(p.spec) {
			h.age, h.ties = 1, 1
		}
		if h.of.keep == keepLast { // the current row's value is not known
			h.of.keep = keepLag
		}
	}
	switch {
	case h.of.keep != keepRecent: // use the same tiled window as lag, first or last of a numeric column
		tile, _ := DefaultTileLength(m.Within)
		h.tile = cmp.Or(m.Tile, tile).Milliseconds()
		if h.age > 0 {
			h.slots = 2 + waitingSlots
		}
	case h.age > 0:
		h.n, h.slots = m.N, 2*m.N+waitingSlots
	default:
		h.n, h.slots = m.N, m.N+lateSlots
	}
	tiles := (h.within/h.tile + pageTiles - 1) / pageTiles // number of this column's tiles that make up one tile of the group
	if h.of.keep == keepFirst {
		h.slots = int(pageTiles * tiles)
	}
	p.columns = append(p.columns, aggregateColumn{name: m.Name, kind: kindKept, group: len(p.groups)})
	p.groups = append(p.groups, aggregateGroup{by: m.By, tile: tiles * h.tile, label: label, local: h.days != nil, history: h})
	return nil
}

// settingsSignature returns a text that lists all settings that determine the content of a history's pages. The text is hashed
// into the page ids. It includes the column's name, so that two identical columns get separate pages.
func (h *historyLayout) settingsSignature(name string, t arrow.DataType) string {
	return fmt.Sprintf(" history %q %v %q %d %v %d %d %d %d %d", name, t, h.of.column, h.of.keep, h.of.nulls, h.n, h.slots, h.bytes, h.tile, h.age)
}

// timeRange returns the times of the oldest and the newest value that a row reads.
func (h *historyLayout) timeRange(ms int64) (from, to int64) {
	days := h.days.Again()
	known := days.AddMillis(ms, h.ties-h.age)
	from = floorDiv(days.AddMillis(known, -h.within), h.tile) * h.tile
	if h.of.keep == keepFirst && h.age == 0 { // each tile holds one value, from its first row in log order
		return from, (floorDiv(known, h.tile)+1)*h.tile - 1
	}
	return from, known - h.ties
}

// pageRangeAt returns the pages that a row at time ms reads and writes in the history's group.
func (h *historyLayout) pageRangeAt(g *aggregateGroup, ms int64) labelPageSpan {
	period := pageTiles * g.tile
	from, to := h.timeRange(ms)
	own := floorDiv(ms, period)
	return labelPageSpan{own: own, slot: ms - own*period, first: floorDiv(from, period), last: floorDiv(to, period)}
}

// slotInPage returns slot k of a page.
func (h *historyLayout) slotInPage(page []float32, k int) []float32 {
	return page[historyHead+k*h.width:][:h.width]
}

// slotTimeSincePageStart returns the time of a slot, counted from its page's start.
func slotTimeSincePageStart(slot []float32) int64 { return int64(slot[0]) + int64(slot[1])*high }

// countNewerValues returns the number of values in a page that are newer than ms.
func (h *historyLayout) countNewerValues(page []float32, ms int64) (k int) {
	for k < int(page[0]) && slotTimeSincePageStart(h.slotInPage(page, k)) > ms {
		k++
	}
	return k
}

// add adds the value of row i to a page. ms is the row's time, counted from the page's start.
func (h *historyLayout) add(page []float32, ms int64, v *historyValues, i int) {
	if v.null[i] && !h.of.nulls {
		return
	}
	used, at := int(page[0]), h.countNewerValues(page, ms)
	if h.of.keep == keepFirst {
		if k := h.countNewerValues(page, (ms/h.tile+1)*h.tile-1); k < used && slotTimeSincePageStart(h.slotInPage(page, k))/h.tile == ms/h.tile {
			return
		}
	}
	gone := used // index of the slot that is overwritten
	if used < h.slots {
		page[0]++
	} else if gone = h.slotToEvict(page, ms); gone == used-1 {
		page[1] = 1
	}
	if gone < at {
		return
	}
	copy(page[historyHead+(at+1)*h.width:], page[historyHead+at*h.width:historyHead+gone*h.width])
	slot := h.slotInPage(page, at)
	slot[0], slot[1] = float32(ms%high), float32(ms/high)
	v.put(slot[timeWords:], i)
}

// slotToEvict returns the slot to evict from a full page for a new value at time ms. Normally that is the oldest slot. If
// too many values are younger than label.delay, rows still need the oldest, so a younger value is evicted. The newest n
// values stay, and so do the oldest, which rows will read next.
func (h *historyLayout) slotToEvict(page []float32, ms int64) int {
	if h.age > 0 && h.countNewerValues(page, ms-h.age) >= h.slots-h.n {
		return h.n - 1
	}
	return h.slots - 1
}

// computeRowValue computes the value of row i, which must not have been added yet, and reports whether it is non-null. pages
// starts at page number first, and has nil for missing pages. The times of the values are appended to times, unless that is nil.
func (h *historyLayout) computeRowValue(g *aggregateGroup, to, times *historyBuilder, pages [][]float32, first, ms int64, v *historyValues, i int) bool {
	own := !g.label && !h.of.before && (h.of.nulls || !v.null[i])
	if own && h.of.keep == keepLast {
		return to.appendOwnRowText(v, i)
	}
	from, newest := h.timeRange(ms)
	var found []float32
	n := 0
scan:
	for p := len(pages) - 1; p >= 0; p-- {
		page, start := pages[p], (first+int64(p))*pageTiles*g.tile
		if page == nil {
			continue
		}
		for k := h.countNewerValues(page, newest-start); k < int(page[0]); k++ {
			slot := h.slotInPage(page, k)
			if slotTimeSincePageStart(slot) < from-start {
				break scan
			}
			found = slot[timeWords:]
			if h.of.keep == keepRecent {
				to.add(found, h.bytes > 0)
			}
			if times != nil {
				times.bits = append(times.bits, uint64(start+slotTimeSincePageStart(slot)))
			}
			if n++; n == h.n && h.of.keep != keepFirst {
				break scan
			}
		}
		if page[1] != 0 { // this page has evicted older values, so continuing with earlier pages would leave a gap in the history
			break
		}
	}
	switch {
	case h.of.keep == keepRecent:
		return n > 0
	case found == nil:
		return own && to.appendOwnRowText(v, i)
	case found[0] == nullText:
		return false
	}
	to.add(found, true)
	return true
}

// readHistoryInputs reads the values that rows add to history group k. labels holds the rows' labels if the plan reads them.
func (p *Plan) readHistoryInputs(m *batchState, k int, rows arrow.RecordBatch, labels []float64) error {
	g, r := &p.groups[k], &m.groups[k]
	if !g.label {
		labels = nil
	}
	if m.readOnly && (g.label || g.history.of.before) || g.label && !slices.ContainsFunc(labels, isNumber) {
		r.history.setNull(len(m.times)) // these rows add no values, so they may lack the value columns
		return nil
	}
	if err := r.readHistoryValues(g.history, rows, m.times, labels); err != nil || !g.history.ofUser {
		return err
	}
	for k := range g.by {
		key, err := r.reader.keyColumn(g, k, rows)
		if err != nil {
			return err
		}
		for i := range r.history.null {
			r.history.null[i] = r.history.null[i] || key.IsNull(i)
		}
		key.Release()
	}
	return nil
}

// computeHistoryColumn computes the column of history group k for row i. Call it for the rows in order.
func (p *Plan) computeHistoryColumn(m *batchState, k, i int, x labelPageSpan, pages [][]float32) {
	g := &p.groups[k]
	to := &m.outputs[g.columns[0]]
	var times *historyBuilder
	if len(g.columns) > 1 {
		times = &m.outputs[g.columns[1]].list
	}
	valid := g.history.computeRowValue(g, &to.list, times, pages, x.first, m.times[i], &m.groups[k].history, i)
	for _, c := range g.columns {
		m.outputs[c].valid[i] = valid
		m.outputs[c].list.endRow()
	}
}

// reusePreviousRowHistory copies the previous row's history to row i of a request, if both rows have the same key and time. It
// reports whether it did.
func (p *Plan) reusePreviousRowHistory(m *batchState, k, i int) bool {
	g, keys := &p.groups[k], m.groups[k].keys
	if i == 0 || g.history == nil || !(g.history.of.before || g.history.of.keep == keepLag) || keys[i] != keys[i-1] || m.times[i] != m.times[i-1] {
		return false
	}
	for n, c := range g.columns {
		to := &m.outputs[c]
		to.valid[i] = to.valid[i-1]
		to.list.copyRow(&to.list, i-1, n == 0 && g.history.bytes > 0)
	}
	return true
}

// checkHistorySize returns an error if the histories of a batch are too large for Arrow's 32-bit offsets.
func (p *Plan) checkHistorySize(m *batchState) error {
	for i := range m.outputs {
		if l := &m.outputs[i].list; max(len(l.text), len(l.bits)) > math.MaxInt32 {
			return tidemill.Invalid("column %q has more than 2 GiB in one batch of rows", "use a smaller n, or smaller batches", p.columns[i].name)
		}
	}
	return nil
}
