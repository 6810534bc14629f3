package ps

import (
	"cmp"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/ps/core"
)

// This file holds the special handling of page tables. Their rows, called pages, store the state of windowed aggregates
// (internal/input/windowed).

// writeMissingPageReply writes the reply for a page that does not exist: zeros, with a marker if the table is full. The worker
// needs the marker to know whether its updates to the page will be kept. Page tables have no fallback row, because it
// would become the busiest page of all.
func (t *table) writeMissingPageReply(dst []float32) {
	clear(dst)
	if t.isAtRowLimit() {
		dst[len(dst)-1] = windowed.NoRoom
	}
}

// forgetEvery is the period, in offsets of a partition, of the expiry scan over that partition's windowed aggregate
// state (pages). Each page is scanned once per period.
const forgetEvery = 1 << 18

// unusedMark flags a row of windowed aggregate state (a page) that an expiry scan found out of use. The next write to
// the page clears it.
const unusedMark = 1

// pageExpiryScan is a range of a log for which the expiry scan of that log's pages is due.
type pageExpiryScan struct {
	owner int // the partition that the pages belong to
	clock int64
	rng   tidemill.Range
}

// dueExpiryScans returns the expiry scans that a round makes due. The lanes of a job share the pages of owner 0, which are
// scanned by position in the merged log. The caller holds mu.
func (j *job) dueExpiryScans(round []core.Effect) (due []pageExpiryScan) {
	add := func(s pageExpiryScan) {
		if s.clock != 0 && expiryScanStepsAfter(forgetEvery, s.rng.First) < expiryScanStepsAfter(forgetEvery, s.rng.Next) {
			due = append(due, s)
		}
	}
	lanes := len(j.assigned.Lanes)
	var clock, rows int64
	for i := range round {
		if p := round[i].Payload.(*Pushed); lanes > 1 && p.Partition < lanes {
			clock, rows = cmp.Or(p.Clock, clock), rows+p.Range.Next-p.Range.First
		} else {
			add(pageExpiryScan{p.Partition, p.Clock, p.Range})
		}
	}
	if clock != 0 {
		next := j.core.Cut()[:lanes].Rows()
		add(pageExpiryScan{0, clock, tidemill.Range{First: next - rows, Next: next}})
	}
	return due
}

// runPageExpiryScans carries out expiry scans. The caller holds mu.
func (j *job) runPageExpiryScans(due []pageExpiryScan) {
	for _, s := range due {
		parallelFor(&j.sharing, len(j.owned), func(i int) {
			for _, t := range j.owned[i].tables {
				t.expirePages(s.owner, s.clock, s.rng)
			}
		})
	}
}

// expirePages scans a partition's windowed aggregate state (pages) and removes the pages that are out of use. The offset
// range rng determines which pages are scanned. A page is out of use if it has expired, or if it expires so far in the
// future that it must come from a wrong clock. The argument clock is the median event time of a single batch and may be
// wrong, so a page is removed only after two scans have found it out of use. The time of removal depends only on the
// partition's batches.
func (t *table) expirePages(partition int, clock int64, rng tidemill.Range) {
	if t.layout.Lasts == 0 || clock == 0 {
		return
	}
	now := clock / hourMillis
	from, to := expiryScanStepsAfter(forgetEvery, rng.First), expiryScanStepsAfter(forgetEvery, rng.Next)
	for n := max(from, to-slicesOfRows); n < to; n++ {
		t.expireRowsInSlice(uint32(n%slicesOfRows), func(row int) bool {
			page := t.layout.Weight(t.row(row))
			if until := windowed.Until(page); windowed.OwnerPartition(page) != partition || until >= now && until <= now+2*t.layout.Lasts {
				return false
			}
			if t.layout.StateOf(t.row(row))[0] == unusedMark {
				return true
			}
			r := t.rowForWriting(row)
			t.layout.StateOf(r)[0] = unusedMark
			t.setRowValues(row, r)
			return false
		})
	}
}
