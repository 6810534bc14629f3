package core

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// This file is the part of Core that decides which pulled rows may be reused.
//
// At staleness n, a batch is granted once every partition has pushed all earlier batches except the last n. A row that
// is pulled after the grant includes all those pushes. A batch may therefore use any row that was pulled after the
// batch was granted, and still meets the staleness bound. This needs no clock and no extra message, because the grant
// itself is the guarantee.

// rowReuseState is the state from which Core decides how old a reused row may be.
type rowReuseState struct {
	begun int64   // number of batches started so far
	since []int64 // for each queued run, the number of the first batch that pulls after the run was granted
}

// recordGrantArrival records when the newest grant in the queue arrived, as the number of the next batch to start.
func (c *Core) recordGrantArrival() { c.keep.since = append(c.keep.since, c.keep.begun+1) }

// forgetOldestGrantArrival forgets when the oldest grant in the queue arrived.
func (c *Core) forgetOldestGrantArrival() { c.keep.since = slices.Delete(c.keep.since, 0, 1) }

// numberCurrentBatch sets Batch.Number and Batch.Oldest for the current batch, which belongs to the oldest grant in the queue.
func (c *Core) numberCurrentBatch() {
	k := &c.keep
	k.begun++
	c.cur.Number, c.cur.Oldest = k.begun, k.begun+1
	if c.cfg.Keep <= 0 || c.cfg.Staleness == 0 {
		return
	}
	c.cur.Oldest = max(1, k.begun-int64(c.cfg.Keep))
	if c.cfg.Staleness > 0 {
		c.cur.Oldest = max(c.cur.Oldest, k.since[0])
	}
}

// Keeps returns the number of later batches that may reuse a pulled row (Config.Keep). That is the spec's HotBatches,
// or its staleness if HotBatches is not set. It returns 0 if the job caches no rows or is synchronous.
func Keeps(t *tidemill.TrainSpec) int {
	switch {
	case t.HotRows == 0 || t.Staleness == 0:
		return 0
	case t.HotBatches == 0:
		return max(0, t.Staleness)
	}
	return t.HotBatches
}
