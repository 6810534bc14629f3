package merged

import (
	"context"
	"iter"
	"slices"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// # A grant carries its rows
//
// The sequencer has read every row, and keeps it until it is trained. The trainer sends a lane's rows ahead of their grant, with the gaps
// and skipped records of a Kafka topic. The stream therefore sends one copy of the topic, however many workers there are.
//
// Rejected:
//   - Workers that read only their own ranges. A message holds up to 4,096 rows of one partition, and a lane needs a few rows of each
//     partition.
//
// Limits. The trainer's link carries the whole topic. It decodes rows in one goroutine per partition, and gathers and encodes them in one
// per worker. Its busiest serial task, reading from NATS, takes an eighth of its CPU time, so it can use about eight cores.

// A Cache holds the rows that a job's Sequencer has read until they are trained, so that workers need not read them
// again. A row that is missing here costs only that second read. A nil Cache holds nothing. It is safe for concurrent
// use.
type Cache struct {
	mu      sync.Mutex
	parts   [][]tidemill.Batch // cached batches, indexed by partition, in offset order
	sizes   [][]int            // size in bytes of each cached batch
	bytes   int
	offsets int64         // the number of offsets in the cached batches
	trained int64         // the sum of the offsets that were last passed to Drop
	dropped chan struct{} // closed by the next call of Drop; nil if no goroutine waits
}

// A Cache is full at cacheBytes plus cacheBytesEach per partition, because the merge needs a message from every
// partition at once. Its Sequencer then reads only the rows that training needs next. The Cache takes these too, up to
// cacheExcess times that size.
const (
	cacheBytes, cacheBytesEach = 128 << 20, 2 << 20
	cacheExcess                = 2
)

// capacity returns the size in bytes at which the cache is full. The caller holds mu.
func (c *Cache) capacity() int { return cacheBytes + cacheBytesEach*len(c.parts) }

// full reports whether the cache has reached its capacity.
func (c *Cache) full() bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes >= c.capacity()
}

// WaitWhileFull blocks while the cache is full and the rows that Drop has released end before the given sum of offsets.
func (c *Cache) WaitWhileFull(ctx context.Context, trained int64) error {
	for c.full() {
		c.mu.Lock()
		if c.trained >= trained || c.bytes < c.capacity() {
			c.mu.Unlock()
			break
		}
		if c.dropped == nil {
			c.dropped = make(chan struct{})
		}
		dropped := c.dropped
		c.mu.Unlock()
		select {
		case <-dropped:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// add takes ownership of a batch and caches it if it fits.
func (c *Cache) add(b tidemill.Batch) {
	if c == nil {
		b.Rows.Release()
		return
	}
	p, size := b.Partition, rows.Size(b.Rows)
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.parts) <= p {
		c.parts, c.sizes = append(c.parts, nil), append(c.sizes, nil)
	}
	// Discard the batch if there is no space, or if a restarted Sequencer has read the same rows again.
	if n := len(c.parts[p]); c.bytes+size > cacheExcess*c.capacity() || n > 0 && c.parts[p][n-1].Range.Next > b.Range.First {
		b.Rows.Release()
		return
	}
	c.parts[p], c.sizes[p], c.bytes = append(c.parts[p], b), append(c.sizes[p], size), c.bytes+size
	c.offsets += b.Range.Next - b.Range.First
}

// get returns the batches that hold the offsets rng of a partition, or nil if some are missing. The caller releases them.
func (c *Cache) get(p int, rng tidemill.Range) []tidemill.Batch {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p >= len(c.parts) {
		return nil
	}
	return batchesCovering(c.parts[p], rng)
}

// parcelBytes is the desired size of a batch from Cache.Read.
const parcelBytes = 1 << 20

// parcelRows returns how many offsets go into a batch from Cache.Read, if the given number of them take the given bytes.
func parcelRows(offsets int64, bytes int) int64 {
	return min(max(1, offsets*parcelBytes/int64(max(1, bytes))), 8*readRows)
}

// Read yields the rows that share selects from a span, at offsets that count from 0. A batch is valid until the next
// one is requested. Read ends early if the cache lacks a row of the span.
func (c *Cache) Read(span order.Span, share order.Share, want rows.Columns) iter.Seq[tidemill.Batch] {
	return func(yield func(tidemill.Batch) bool) {
		if c == nil {
			return
		}
		v := newLaneShareIterator(span, share)
		defer v.Close()
		for p, next := range span.CutAt(span.End()) {
			if rng := (tidemill.Range{First: span.From[p], Next: next}); !rng.Empty() {
				if v.parts[p].batches = c.get(p, rng); v.parts[p].batches == nil {
					return
				}
			}
		}
		v.Columns = want
		// Each batch has a fixed cost per column, so the first one already has its full size, for rows of the mean size.
		c.mu.Lock()
		most := parcelRows(c.offsets, c.bytes)
		c.mu.Unlock()
		for at := int64(0); v.Left() > 0; {
			if most > share.Rows { // whole rounds save the worker from joining batches
				most -= (at + most) % share.Rows
			}
			b, err := v.Next(at, most, rows.Reused)
			if err != nil {
				return
			}
			at, most = b.Range.Next, parcelRows(b.Range.Next-at, rows.Size(b.Rows))
			more := yield(b)
			b.Rows.Release()
			if !more {
				return
			}
		}
	}
}

// batchesCovering returns the batches that hold the offsets rng, or nil if some offsets are missing. batches must be in offset
// order. The caller releases the result.
func batchesCovering(batches []tidemill.Batch, rng tidemill.Range) []tidemill.Batch {
	first, _ := slices.BinarySearchFunc(batches, rng.First, func(b tidemill.Batch, offset int64) int { return int(b.Range.Next - 1 - offset) })
	next := first
	for at := rng.First; at < rng.Next; next++ {
		if next == len(batches) || batches[next].Range.First > at {
			return nil
		}
		at = batches[next].Range.Next
	}
	for _, b := range batches[first:next] {
		b.Rows.Retain()
	}
	return slices.Clone(batches[first:next])
}

// Drop releases the cached rows below the given offsets, one offset per partition.
func (c *Cache) Drop(below tidemill.Cut) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := range min(len(below), len(c.parts)) {
		c.dropPartitionBelow(p, below[p])
	}
	c.trained = below.Rows()
	if c.dropped != nil {
		close(c.dropped)
		c.dropped = nil
	}
}

// dropPartitionBelow releases a partition's batches below an offset. The caller holds mu.
func (c *Cache) dropPartitionBelow(p int, below int64) {
	n := 0
	for ; n < len(c.parts[p]) && c.parts[p][n].Range.Next <= below; n++ {
		c.parts[p][n].Rows.Release()
		c.bytes -= c.sizes[p][n]
		c.offsets -= c.parts[p][n].Range.Next - c.parts[p][n].Range.First
	}
	c.parts[p], c.sizes[p] = slices.Delete(c.parts[p], 0, n), slices.Delete(c.sizes[p], 0, n)
}

// Clear releases all rows.
func (c *Cache) Clear() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := range c.parts {
		c.dropPartitionBelow(p, 1<<63-1)
	}
}

// Caches holds the Cache of each job whose Sequencer runs in this process. Its zero value is empty, and a nil pointer has no Cache
// for any job. It is safe for concurrent use.
type Caches struct{ byLineage sync.Map }

// Open returns a new Cache for the job with the given lineage, and a function that removes and clears the Cache.
func (s *Caches) Open(lineage string) (c *Cache, remove func()) {
	if s == nil {
		return nil, func() {}
	}
	c = new(Cache)
	s.byLineage.Store(lineage, c)
	return c, func() {
		s.byLineage.CompareAndDelete(lineage, c)
		c.Clear()
	}
}

// Of returns the Cache for a job's lineage, or nil.
func (s *Caches) Of(lineage string) *Cache {
	if s == nil {
		return nil
	}
	c, _ := s.byLineage.Load(lineage)
	cache, _ := c.(*Cache)
	return cache
}
