package order

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill"
)

// # The order
//
// Trained by offset, a backlog ends with the oldest rows of its longest partition. So a sequencer merges the partitions: it repeatedly
// takes the first row of the partition where that row has the smallest key. A partition's own order never changes.
//
// Rejected:
//
//   - Waiting for a watermark of every partition. One idle partition would stop the job.

// # The order
//
//	part of a key, in order  source
//	event time               time.column, or else the first inferred time column. Submit uses a column only if its times rise within the
//	                         partitions, and records it as train.order_by
//	stamp                    the row's place in its producer's input, which produce and the Python client store with each append; or the
//	                         timestamp of a Kafka record of JSON, CSV, Avro or Protobuf. A pipe keeps it
//	position                 the offset, if the partitions' ends differ by at most one; else the row's relative position among the
//	                         partition's unread rows
//	partition                its number
//
// A row without a time follows the row before it. A wrong clock must not hold up its partition, so a row's time counts as no later than its
// stamp plus a minute, and is corrected if several of the next rows are earlier.
//
// Rows that come after the submit are ordered as they arrive, and an idle partition is not waited for. A producer appends to one partition
// after another, so new rows are held back briefly (sequencer.go).
//
// Rejected:
//   - A whole batch from the oldest partition. A batch then spans as many times more time as there are partitions.
//
// Limits. A partition whose producer lags is trained late, not in its place in time. More than eight consecutive rows with a wrong future
// time delay their partition until the others reach their stamp.

// NoTime is the Time of a row without an event time.
const NoTime = math.MinInt64

// lookahead is the number of following rows in the same partition with which a row's time is compared. If more than a
// quarter of them, and at least two, are earlier, the row is ordered by the earliest of their times. Otherwise a row
// with a wrong time in the future would hold up its partition until all others had reached that time. A single late row
// does not move the rows before it.
const lookahead = 8

// A Row holds the fields of a topic row that determine its position in the merged log.
type Row struct {
	Offset int64
	// Time is the event time. A row with NoTime directly follows the previous row of its partition.
	Time int64
	// The fields Written and Index are the row's stamp, which orders rows of equal Time. Written is when the producer
	// wrote the row, and Index is the row's number within that write.
	Written int64
	Index   int32
	// CheckWritten applies the lookahead to Written too. It is for stamps that a producer may set freely.
	CheckWritten bool
}

// MergeConfig defines which offsets a Merge orders. All cuts are indexed by the topic's partitions.
type MergeConfig struct {
	// From is the first offset of each partition.
	From tidemill.Cut
	// Stops are positions in the topic, each with one offset per partition, that the merged log must pass through in
	// this order. A partition for which a stop has no entry waits for the next stop.
	Stops []tidemill.Cut
	// Bounded is true if the merged log ends at the last entry of Stops.
	Bounded bool
	// Begin and Backlog are the first and end offsets of the topic's partitions when the job was submitted. Rows in
	// that range that have neither an event time nor a write time are ordered by their relative position within it.
	Begin, Backlog tidemill.Cut
}

// A Merge orders the rows of several partitions into one log. It repeatedly compares the first remaining row of each
// partition and takes the smallest, so it never changes a partition's own order. Rows are compared by event time, then
// by the producer's write order, then by relative position in their partition, and last by partition number.
//
// Up to the last of MergeConfig.Stops, the order depends only on the topic's contents. It does not depend on how rows
// arrive in Add, or on the point in that order at which the Merge began. A job that restarts from a snapshot therefore
// finds the same order again.
type Merge struct {
	parts   []partition
	stops   []tidemill.Cut // the entries of MergeConfig.Stops that the merge has not reached yet
	bounded bool
	// even is true if all partitions' ranges [from, to) end within one offset of each other. Ties between rows are then
	// broken by their offsets, instead of by their relative positions in those ranges.
	even     bool
	heads    []int // a heap of the partitions that have a row to take
	buffered int
}

// partition is the state of one partition in a Merge.
type partition struct {
	rows   []Row // rows that were added but are not in the merged log yet
	buffer []Row // the memory of the field rows, including the part that was merged
	// These fields are exclusive upper bounds of offsets:
	//   - next: the offsets that have a rank
	//   - read: the offsets that were added to the Merge
	//   - end: the offsets that exist in the topic
	//   - released: the offsets that must get a rank soon
	next, read, end, released int64
	limit                     int64 // this partition's offset in the next cut of MergeConfig.Stops
	from, to                  int64 // range of offsets relative to which a row's position is measured
	time, written             int64 // the times by which rows[0] is compared
	position                  float64
	awaited                   bool // see Merge.Await
}

// NewMerge returns a Merge that has no rows yet. end is the current end of each partition.
func NewMerge(cfg MergeConfig, end tidemill.Cut) *Merge {
	m := &Merge{parts: make([]partition, len(cfg.From)), stops: slices.Clone(cfg.Stops), bounded: cfg.Bounded}
	for p, from := range cfg.From {
		m.parts[p] = partition{next: from, read: from, end: max(from, offsetInCut(end, p)), from: offsetInCut(cfg.Begin, p), to: offsetInCut(cfg.Backlog, p)}
	}
	m.updateOffsetRanges()
	m.dropReachedStopCuts()
	return m
}

// offsetInCut returns the offset of partition p in a cut, or 0 if the cut is shorter.
func offsetInCut(c tidemill.Cut, p int) int64 {
	if p < len(c) {
		return c[p]
	}
	return 0
}

// Add appends the next rows of partition p, which has now been read up to offset read. end is the partition's latest
// known end.
func (m *Merge) Add(p int, rows []Row, read, end int64) {
	q := &m.parts[p]
	if n := len(q.rows) + len(rows); n > cap(q.rows) { // move the remaining rows to the front, and allocate only if that is not enough
		if 3*n > 2*cap(q.buffer) || cap(q.buffer) > 8*n+1024 {
			q.buffer = make([]Row, 0, 2*n)
		}
		q.rows = append(q.buffer[:0], q.rows...)
	}
	q.rows, q.read, q.end = append(q.rows, rows...), read, max(q.end, read, end)
	m.buffered += len(rows)
}

// Release allows Take to merge the offsets of partition p below next. Rows that are not released are merged only if
// they sort before a released row.
func (m *Merge) Release(p int, next int64) { m.parts[p].released = max(m.parts[p].released, next) }

// Await sets whether Take waits for new rows of partition p when it has merged all of them. By default it does not.
func (m *Merge) Await(p int, awaited bool) { m.parts[p].awaited = awaited }

// Buffered returns the number of rows that were added and are not in the merged log yet.
func (m *Merge) Buffered() int { return m.buffered }

// IsBufferLow reports whether so few rows of a partition are buffered that Take may soon have to wait for more.
func (m *Merge) IsBufferLow(p int) bool { return len(m.parts[p].rows) <= lookahead }

// CaughtUp reports whether the merge has nothing left to do: every offset allowed by Release is in the merged log, and
// no partition is known to have offsets that were not passed to Add.
func (m *Merge) CaughtUp() bool {
	return m.Done() || !slices.ContainsFunc(m.parts, func(q partition) bool { return q.hasUnmergedOffsets() || q.read < min(q.end, q.limit) })
}

// HasUnmergedOffsets reports whether some offset that Release has allowed is not in the merged log yet.
func (m *Merge) HasUnmergedOffsets() bool {
	return slices.ContainsFunc(m.parts, func(q partition) bool { return q.hasUnmergedOffsets() })
}

// Done reports whether a bounded Merge has reached its end, the last entry of MergeConfig.Stops.
func (m *Merge) Done() bool { return m.bounded && len(m.stops) == 0 }

// hasUnmergedOffsets reports whether the partition has offsets below q.limit that were added and released, but are not merged yet.
func (q *partition) hasUnmergedOffsets() bool { return q.next < min(q.released, q.read, q.limit) }

// needsMoreRows reports whether the partition needs more rows from Add before its first row can be ordered. The sort key of
// that row depends on the rows that follow it.
func (q *partition) needsMoreRows() bool {
	if q.awaited && len(q.rows) == 0 {
		return q.read < q.limit
	}
	return len(q.rows) <= lookahead && q.read < min(q.end, q.limit)
}

// dropReachedStopCuts removes the entries of m.stops that all partitions have reached, and sets each partition's limit to its
// offset in the next entry. It reports whether it removed any.
func (m *Merge) dropReachedStopCuts() (passed bool) {
	for ; len(m.stops) > 0; m.stops, passed = m.stops[1:], true {
		reached := true
		for p := range m.parts {
			q := &m.parts[p]
			q.limit = offsetInCut(m.stops[0], p)
			reached = reached && q.next >= q.limit
		}
		if !reached {
			return passed
		}
	}
	for p := range m.parts {
		m.parts[p].limit = math.MaxInt64
		if m.bounded {
			m.parts[p].limit = 0
		}
	}
	return passed
}

// updateOffsetRanges updates the offset range of each partition within which a row's relative position is computed. Once every
// partition has passed its current range, the new ranges extend to the partitions' known ends.
func (m *Merge) updateOffsetRanges() {
	passed := !slices.ContainsFunc(m.parts, func(q partition) bool { return q.next < q.to })
	least, most := int64(math.MaxInt64), int64(0)
	for p := range m.parts {
		q := &m.parts[p]
		if passed {
			q.from, q.to = q.next, q.end
		}
		least, most = min(least, q.to), max(most, q.to)
	}
	m.even = most-least <= 1
}

// Take merges the next offsets and appends their order to picks. The argument most is an approximate limit on their
// number. Take returns earlier if it needs more rows of some partition, or if it has merged all that Release allows.
func (m *Merge) Take(picks Picks, most int64) (_ Picks, taken int64) {
	w := runLengthWriter{picks: picks}
	for again := true; again && w.taken < most; again = m.dropReachedStopCuts() {
		m.takeUntilNextStopCut(&w, most)
	}
	w.flush()
	return w.picks, w.taken
}

// takeUntilNextStopCut implements Take for the offsets before the next entry of MergeConfig.Stops.
func (m *Merge) takeUntilNextStopCut(w *runLengthWriter, most int64) {
	m.updateOffsetRanges()
	m.heads = m.heads[:0]
	owing := 0
	for p := range m.parts {
		q := &m.parts[p]
		if q.needsMoreRows() {
			return
		}
		if q.hasUnmergedOffsets() {
			owing++
		}
		if m.setFirstRowSortKey(q) {
			m.heads = append(m.heads, p)
		}
	}
	for i := len(m.heads)/2 - 1; i >= 0; i-- {
		m.siftDown(i)
	}
	for len(m.heads) > 0 && owing > 0 {
		p := m.heads[0]
		q := &m.parts[p]
		owed, next := q.hasUnmergedOffsets(), q.rows[0].Offset+1
		w.add(p, next-q.next) // the count includes any offsets without a row that precede this row
		q.next, q.rows = next, q.rows[1:]
		m.buffered--
		if owed && !q.hasUnmergedOffsets() {
			owing--
		}
		if q.needsMoreRows() || w.taken >= most {
			return
		}
		if !m.setFirstRowSortKey(q) {
			last := len(m.heads) - 1
			m.heads[0], m.heads = m.heads[last], m.heads[:last]
		}
		m.siftDown(0)
	}
	if len(m.heads) > 0 {
		return
	}
	for p := range m.parts { // merge the offsets without a row that follow each partition's last row
		if q := &m.parts[p]; q.hasUnmergedOffsets() {
			next := min(q.read, q.limit)
			w.add(p, next-q.next)
			q.next = next
		}
	}
}

// setFirstRowSortKey computes the sort key of a partition's first row. It returns false if the partition has no row below q.limit.
func (m *Merge) setFirstRowSortKey(q *partition) bool {
	if len(q.rows) == 0 || q.rows[0].Offset >= q.limit {
		return false
	}
	q.time, q.written = q.rows[0].Time, q.rows[0].Written
	if q.time != NoTime {
		q.time = q.firstRowTimeWithLookahead(false)
	}
	if q.rows[0].CheckWritten {
		q.written = q.firstRowTimeWithLookahead(true)
	}
	q.position = float64(q.rows[0].Offset)
	if !m.even {
		q.position = (float64(q.rows[0].Offset-q.from) + 0.5) / float64(max(1, q.to-q.from))
	}
	return true
}

// firstRowTimeWithLookahead returns the Time of the partition's first row, or its Written if stamp is true, after the comparison with
// the following rows that lookahead describes.
func (q *partition) firstRowTimeWithLookahead(stamp bool) int64 {
	of := func(r *Row) int64 {
		if stamp {
			return r.Written
		}
		return r.Time
	}
	own := of(&q.rows[0])
	least, following, earlier := own, 0, 0
	for i := 1; i < min(len(q.rows), 1+lookahead) && q.rows[i].Offset < q.limit; i++ {
		following++ // also a row without a time, so that the order is the same after a pipe has left it out
		if t := of(&q.rows[i]); t != NoTime && t < own {
			least, earlier = min(least, t), earlier+1
		}
	}
	if earlier > max(1, following/4) {
		return least
	}
	return own
}

// firstRowSortsBefore reports whether the first row of partition a has a smaller key than that of b.
func (m *Merge) firstRowSortsBefore(a, b int) bool {
	x, y := &m.parts[a], &m.parts[b]
	if x.time != y.time {
		return x.time < y.time
	}
	switch r, s := &x.rows[0], &y.rows[0]; {
	case x.written != y.written:
		return x.written < y.written
	case r.Index != s.Index:
		return r.Index < s.Index
	case x.position != y.position:
		return x.position < y.position
	}
	return a < b
}

// siftDown restores the heap below position i.
func (m *Merge) siftDown(i int) {
	for h := m.heads; 2*i+1 < len(h); {
		child := 2*i + 1
		if child+1 < len(h) && m.firstRowSortsBefore(h[child+1], h[child]) {
			child++
		}
		if !m.firstRowSortsBefore(h[child], h[i]) {
			return
		}
		h[i], h[child], i = h[child], h[i], child
	}
}

// runLengthWriter joins consecutive offsets of one partition into one entry.
type runLengthWriter struct {
	picks          Picks
	partition      int
	pending, taken int64
}

func (w *runLengthWriter) add(partition int, n int64) {
	if partition != w.partition {
		w.flush()
	}
	w.partition, w.pending, w.taken = partition, w.pending+n, w.taken+n
}

func (w *runLengthWriter) flush() {
	if w.pending > 0 {
		w.picks, w.pending = w.picks.Append(w.partition, w.pending), 0
	}
}
