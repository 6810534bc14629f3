package worker

import (
	"context"
	"fmt"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/worker/core"
)

// # Workers cache hot rows
//
// With Zipf-distributed ids, nearly every batch pulls the same few rows, and moving shards cannot split a row.
//
// A batch may use a cached row if that row was pulled after the batch was granted (row_reuse.go). The grant itself thus guarantees the
// staleness bound, without a clock or a further message. At staleness −1 a grant says nothing about other partitions, so hot_batches is
// required.
//
// Each partition finds its own hot rows. A rewind or a shard move empties the cache, because the pulled values may have been undone.
//
// Rejected:
//   - Keeping a row for n batches after its pull. It could then be 2n batches stale.
//   - One cache for all partitions of a worker. Grants and pulls would have to be ordered across several state machines.
//   - Applying a worker's own gradients to its cache. The worker would need the optimizer state, and rows would have a second writer.
//
// Limits. A partition sees its own pushes only after the next pull, within the same bound. The cache takes about 8·(dim+8) bytes per row
// and partition.

// hotRows caches the rows that a partition uses most often, so that not every batch pulls them from the one shard that
// owns them. The Core decides which cached copies are recent enough for a batch (Batch.Oldest). The cache is read-only:
// gradients still go to the owner.
//
// A small sketch estimates how often recent batches have used each row, and a more frequent row replaces a less
// frequent one. The cache's contents depend only on the batches. A row takes about 8·(dim+8) bytes.
type hotRows struct {
	maxRows int   // maximum number of cached rows, over all tables
	dims    []int // number of weights per row, indexed by table

	mu     sync.Mutex // guards the fields below, because a batch pulls from all servers concurrently
	index  []map[uint64]int32
	rows   []hotRow
	hand   int // position in rows at which the next search for a row to evict starts
	counts countMinSketch
	seen   int64 // number of the newest batch that was counted
	pulls  []hotRowServerPull
}

type hotRow struct {
	table  int
	id     uint64
	pulled int64 // number of the batch for which the row was pulled
	values []float32
}

// hotRowServerPull is the part of the current batch's pull that concerns one parameter server.
type hotRowServerPull struct {
	ids  [][]uint64  // ids that must be pulled, indexed by table
	full [][]float32 // values of all needed rows, indexed by table
	at   [][]int32   // for each table and needed row, the index of its cached copy, or -1
}

// newHotRows returns an empty cache with the given capacity in rows, which must be at least 1. peers is the number of
// parameter servers.
func newHotRows(most, peers int, tables []snapshot.TableLayout) *hotRows {
	dims := make([]int, len(tables))
	for t := range tables {
		dims[t] = tables[t].Dim
	}
	h := &hotRows{maxRows: most, dims: dims, index: make([]map[uint64]int32, len(dims)), counts: newCountMinSketch(most), pulls: make([]hotRowServerPull, peers)}
	for t := range h.index {
		h.index[t] = map[uint64]int32{}
	}
	for i := range h.pulls {
		h.pulls[i] = hotRowServerPull{make([][]uint64, len(dims)), make([][]float32, len(dims)), make([][]int32, len(dims))}
	}
	return h
}

// pull pulls from server number peer the ids that have no cached copy recent enough for b. It fills in reply as if all
// ids had been pulled, and returns the number of rows that came from the cache. It may be called concurrently for
// different servers.
func (h *hotRows) pull(ctx context.Context, ps wire.PS, peer int, b *core.Batch, req *wire.PullRequest, reply *wire.PullReply) (kept int, err error) {
	a, ids := &h.pulls[peer], req.IDs
	h.mu.Lock()
	for t, ids := range ids {
		a.ids[t], a.at[t] = a.ids[t][:0], a.at[t][:0]
		dim := h.dims[t]
		a.full[t] = growFloats(a.full[t], len(ids)*dim)
		for k, id := range ids {
			at, ok := h.index[t][id]
			if ok && h.rows[at].pulled >= b.Oldest {
				// Copy the row now, because the reply of another server may evict it.
				copy(a.full[t][k*dim:(k+1)*dim], h.rows[at].values)
				a.at[t] = append(a.at[t], at)
				kept++
				continue
			}
			a.at[t] = append(a.at[t], -1)
			a.ids[t] = append(a.ids[t], id)
		}
	}
	h.mu.Unlock()
	req.IDs = a.ids
	if err := ps.Pull(ctx, req, reply); err != nil {
		return 0, err
	}
	if len(reply.Rows) != len(ids) {
		return 0, fmt.Errorf("pull: %d tables instead of %d: %w", len(reply.Rows), len(ids), tidemill.ErrCorrupt)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.halveUseCounts(b.Number)
	for t, ids := range ids {
		dim, n := h.dims[t], 0
		got := reply.Rows[t]
		if len(got) != len(a.ids[t])*dim {
			return 0, fmt.Errorf("pull: %d values for %d rows of %d: %w", len(got), len(a.ids[t]), dim, tidemill.ErrCorrupt)
		}
		for k, id := range ids {
			times := h.counts.add(uint64(t), id)
			if a.at[t][k] >= 0 {
				continue
			}
			values := got[n*dim : (n+1)*dim]
			n++
			copy(a.full[t][k*dim:(k+1)*dim], values)
			h.cacheIfHot(t, id, values, b.Number, times)
		}
		// Swap the buffers. The reply owns the assembled rows, and its old buffer is reused for the next pull.
		reply.Rows[t], a.full[t] = a.full[t], got
	}
	return kept, nil
}

// cacheIfHot caches a row that was pulled for a batch, if the row is already cached or is frequent enough. times is the
// estimated number of its recent uses. The caller holds mu.
func (h *hotRows) cacheIfHot(table int, id uint64, values []float32, batch int64, times uint8) {
	at, ok := h.index[table][id]
	switch {
	case ok:
	case times < 2:
		return // most ids are never seen again
	case len(h.rows) < h.maxRows:
		at = int32(len(h.rows))
		h.rows = append(h.rows, hotRow{table: table, id: id})
		h.index[table][id] = at
	default:
		if at = h.coldest(); h.counts.estimate(uint64(h.rows[at].table), h.rows[at].id) >= times {
			return
		}
		delete(h.index[h.rows[at].table], h.rows[at].id)
		h.rows[at].table, h.rows[at].id = table, id
		h.index[table][id] = at
	}
	r := &h.rows[at]
	r.pulled = batch
	r.values = append(r.values[:0], values...)
}

// coldest returns the least frequently used of the next few rows in round-robin order. The caller holds mu.
func (h *hotRows) coldest() int32 {
	const sample = 8
	best, least := int32(0), 256
	for range min(sample, len(h.rows)) {
		r := &h.rows[h.hand]
		if n := int(h.counts.estimate(uint64(r.table), r.id)); n < least {
			best, least = int32(h.hand), n
		}
		h.hand = (h.hand + 1) % len(h.rows)
	}
	return best
}

// halfLife is the number of batches after which the use counts are halved.
const halfLife = 16

// halveUseCounts halves the use counts every halfLife batches. The caller holds mu.
func (h *hotRows) halveUseCounts(batch int64) {
	if batch > h.seen && batch/halfLife > h.seen/halfLife {
		h.counts.halve()
	}
	h.seen = max(h.seen, batch)
}

func growFloats(s []float32, n int) []float32 {
	if cap(s) < n {
		return make([]float32, n)
	}
	return s[:n]
}

// countMinSketch is a count-min sketch with conservative update (Cormode and Muthukrishnan, J. Algorithms 2005). It estimates
// how often a key was added. The estimate saturates at 255, and is never below the number of additions since the counts
// were last halved.
type countMinSketch struct {
	mask  uint64
	lines [sketchDepth][]uint8
}

const sketchDepth = 4

// newCountMinSketch returns a sketch that is large enough to distinguish the n most frequent of many keys.
func newCountMinSketch(n int) countMinSketch {
	width := uint64(64)
	for width < 8*uint64(n) {
		width *= 2
	}
	s := countMinSketch{mask: width - 1}
	for i := range s.lines {
		s.lines[i] = make([]uint8, width)
	}
	return s
}

// counterPositions returns the positions of a key's counters. All are derived from the two halves of one hash.
func (s *countMinSketch) counterPositions(table, id uint64) (at [sketchDepth]uint64) {
	x := tidemill.Mix(id ^ tidemill.Mix(table+1))
	step := x>>32 | 1
	for i := range at {
		at[i] = x & s.mask
		x += step
	}
	return at
}

// estimate returns the estimated count of a key.
func (s *countMinSketch) estimate(table, id uint64) uint8 {
	least := uint8(255)
	for i, at := range s.counterPositions(table, id) {
		least = min(least, s.lines[i][at])
	}
	return least
}

// add counts a key once and returns the estimate.
func (s *countMinSketch) add(table, id uint64) uint8 {
	places := s.counterPositions(table, id)
	least := uint8(255)
	for i, at := range places {
		least = min(least, s.lines[i][at])
	}
	if least == 255 {
		return least
	}
	for i, at := range places {
		s.lines[i][at] = max(s.lines[i][at], least+1)
	}
	return least + 1
}

func (s *countMinSketch) halve() {
	for i := range s.lines {
		for k := range s.lines[i] {
			s.lines[i][k] /= 2
		}
	}
}
