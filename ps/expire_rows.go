package ps

import (
	"math"
	"math/bits"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// # Row expiry
//
// With expire: {every: N, uses: u}, each row is checked once per N examples. It is removed if fewer than u batches (default 1) updated it
// since the previous check.
//
// A hash of the id spreads the checks over the period, whatever the shards and the memory layout. A check writes only to rows that were
// used, so idle rows do not enter the next snapshot.
//
// Rejected:
//   - Expiry by event time. Only the home shard receives event times, and every push would have to carry them.
//   - A last-used time per row. It takes the same 32 bits and says nothing about frequency.
//   - Lazy deletion. Snapshots, digests and max_rows would have to scan all rows.

// slicesOfRows is the number of slices into which a table's rows are divided for expiry. The slices are scanned one
// after another, which spreads the work over time. A row's slice is given by eight bits of its id's hash, regardless of
// its shard. The time at which a row expires therefore depends only on the job's examples.
const slicesOfRows = 256

// maxUses is the value at which a row's use count saturates.
const maxUses = 1 << 24

// In a row's use word, the lowest bit is set once an expiry scan has visited the row. The other bits count the batches
// that have updated the row since the last scan.

// countRowUse counts an update of a row.
func (t *table) countRowUse(row []float32) { incrementUseCount(&row[t.width-1]) }

// incrementUseCount counts an update in a row's use word, which is its last value.
func incrementUseCount(word *float32) {
	if n := math.Float32bits(*word); n < maxUses<<1 {
		*word = math.Float32frombits(n + 2)
	}
}

// expiryScanStepsAfter returns the total number of slices that are scanned during the given number of examples. The argument
// every is the number of examples per full pass.
func expiryScanStepsAfter(every, examples int64) int64 {
	return examples/every*slicesOfRows + examples%every*slicesOfRows/every
}

// removeRarelyUsedRows calls table.removeRarelyUsedRows on table t of each shard. All shards have the same schedule, so a batch
// with which nothing becomes due visits only one.
func (j *job) removeRarelyUsedRows(t int, before, k int64) {
	if len(j.owned) == 0 || !j.owned[0].tables[t].hasExpiryWork(before, k) || j.endsBeforeAnyExpiry(t, before+k) {
		return
	}
	for _, s := range j.owned {
		s.tables[t].removeRarelyUsedRows(before, k)
	}
}

// endsBeforeAnyExpiry reports whether a job that has trained the given number of examples ends during the first pass over table t.
// That pass removes nothing, and would only mark every row as changed.
func (j *job) endsBeforeAnyExpiry(t int, examples int64) bool {
	s, tab := j.model.Spec, j.owned[0].tables[t]
	return s != nil && s.Architecture.Kind == tidemill.Auto && s.Train.End != nil && !tab.hasFadingCounts() &&
		max(examples, s.Train.End.Rows()) <= tab.layout.Expire.Every
}

// hasExpiryWork reports whether removeRarelyUsedRows may change the table.
func (t *table) hasExpiryWork(before, k int64) bool {
	if t.hasFadingCounts() {
		return true
	}
	every := t.layout.Expire.Every
	return t.layout.Uses && expiryScanStepsAfter(every, before) < expiryScanStepsAfter(every, before+k)
}

// removeRarelyUsedRows scans the slices that become due with a batch of k examples, and removes their rows that were used too rarely.
// before is the number of examples that the job trained before the batch.
func (t *table) removeRarelyUsedRows(before, k int64) {
	if t.hasFadingCounts() {
		t.removeFullyDecayedRows(before, k)
	}
	if !t.layout.Uses || k <= 0 {
		return
	}
	from, to := expiryScanStepsAfter(t.layout.Expire.Every, before), expiryScanStepsAfter(t.layout.Expire.Every, before+k)
	least := max(1, uint32(t.layout.Expire.Uses))
	for n := max(from, to-slicesOfRows); n < to; n++ {
		t.expireRowsInSlice(uint32(n%slicesOfRows), func(row int) bool { return t.isExpired(row, least) })
	}
}

// isExpired reports whether a scanned row has expired. If it has not, its use count is reset.
func (t *table) isExpired(row int, least uint32) bool {
	if uses := t.layout.UsesOf(t.row(row)); uses&1 == 1 && uses>>1 < least {
		return true
	}
	r := t.rowForWriting(row)
	t.layout.PutUses(r, 1)
	t.setRowValues(row, r)
	return false
}

// expireRowsInSlice calls the given predicate for each row in one slice, a 256th of the table chosen by id hash, and removes
// the rows for which it returns true. The low 4 bits of the slice number match the lowest bits of the hash, which
// select the index segment. The high 4 bits match the upper bits of the hash tag in the index entry. The scan therefore
// reads only some segments, and few rows outside the slice.
func (t *table) expireRowsInSlice(slice uint32, goes func(row int) bool) {
	const low = 4 // number of slice bits that select the segment
	c := expiryCandidates{t: t, low: uint64(slice & (1<<low - 1)), goes: goes}
	x := &t.index
	at, step := int(c.low), 1<<low
	for i := at & (len(x.dir) - 1); i < len(x.dir); i += step {
		s := &x.segments[x.dir[i].Number]
		if i >= 1<<max(s.depth, low) {
			continue // the segment was already scanned through a lower directory entry
		}
		lines := segmentBuckets(&x.dir[i])
		for l := range lines {
			in := &lines[l]
			lo, hi := in.matchUpperTagBits(uint8(slice >> low))
			for ; lo != 0; lo &= lo - 1 {
				c.add(in, bits.TrailingZeros64(lo)>>3)
			}
			for ; hi != 0; hi &= hi - 1 {
				c.add(in, 8+bits.TrailingZeros64(hi)>>3)
			}
		}
	}
	c.flush()
	for _, row := range c.due {
		t.remove(row)
	}
}

// expiryCandidates collects rows that may belong to the slice being scanned, so that their ids can be prefetched together. In
// a table with few segments most candidates are outside the slice, and each would otherwise cost a cache miss.
type expiryCandidates struct {
	t    *table
	low  uint64 // lowest 4 hash bits of the rows in the slice
	goes func(row int) bool
	rows [blockRows]int32
	n    int
	due  []int // rows to remove
}

// add collects the row of an index entry, unless the entry is free.
func (c *expiryCandidates) add(l *indexBucket, entry int) {
	if l.tag(entry) == 0 {
		return
	}
	c.rows[c.n] = int32(l.Rows[entry])
	if c.n++; c.n == len(c.rows) {
		c.flush()
	}
}

// flush checks the collected rows and appends the expired ones to c.due.
func (c *expiryCandidates) flush() {
	var weights [blockRows]*float32
	kernel.ProbeCells(weights[:c.n], &c.t.Cells, c.rows[:c.n], 4*idFloats)
	for i, row := range c.rows[:c.n] {
		id := kernel.ParameterRowID(weights[i])
		if tidemill.Mix(id)&15 == c.low && (id != c.t.fallback || c.t.maxRows == 0) && c.goes(int(row)) {
			c.due = append(c.due, int(row))
		}
	}
	c.n = 0
}

// matchUpperTagBits returns bit masks of the entries whose tag has the given upper 4 bits. If upper is 0, free entries match
// too.
func (l *indexBucket) matchUpperTagBits(upper uint8) (lo, hi uint64) {
	const halves = 0xf0f0f0f0f0f0f0f0
	return (&indexBucket{Tags: [2]uint64{l.Tags[0] & halves, l.Tags[1] & halves}}).match(upper << 4)
}

// hasFadingCounts reports whether the table holds counts that fade.
func (t *table) hasFadingCounts() bool {
	_, ok := t.rule.(engine.DecayingCountRule)
	return ok
}

// fadedEvery is the number of examples in which each row of fading counts is checked once.
const fadedEvery = 1 << 18

// recordPushedTick advances the pushedTick of the tables that f has found for a block of gradients. The gradients of ids that a
// full table refuses count too, because its rows would otherwise never fade.
func recordPushedTick(f *rowLookupResult, grads []float32) {
	rule, ok := f.runs[0].tab.rule.(engine.DecayingCountRule)
	if !ok {
		return
	}
	for _, r := range f.runs[:f.n] {
		dim := r.tab.dim
		r.tab.pushedTick = max(r.tab.pushedTick, rule.PresentTick(grads[r.from*dim:r.end*dim], dim))
	}
}

// removeFullyDecayedRows scans the slices that become due with a batch of k examples, and removes their rows that have faded away.
// The present is t.pushedTick or the time of a slice's newest row, whichever is later. The result thus depends only on this
// shard's rows and its part of the batch, and is the same after a restore or a handover.
func (t *table) removeFullyDecayedRows(before, k int64) {
	pushed := t.pushedTick
	t.pushedTick = 0
	from, to := expiryScanStepsAfter(fadedEvery, before), expiryScanStepsAfter(fadedEvery, before+k)
	for n := max(from, to-slicesOfRows); n < to; n++ {
		now := pushed
		t.expireRowsInSlice(uint32(n%slicesOfRows), func(row int) bool {
			now = max(now, engine.DecayTickOf(t.row(row)))
			return false
		})
		t.expireRowsInSlice(uint32(n%slicesOfRows), func(row int) bool { return engine.DecayedCountAt(t.row(row), now) < engine.Forgotten })
	}
}
