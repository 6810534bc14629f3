package sparse

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"sync"
	"unsafe"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/compute/quant"
)

// Table is an embedding table, stored as one layer of changed rows on top of an older Table. It is immutable and safe
// for concurrent use. A nil Table is empty.
type Table struct {
	*layer
	below *Table

	counting sync.Mutex
	counts   map[int][]int64 // cached results of ShardRows, keyed by the number of shards
}

// layer is the part of a Table that does not depend on the layers below.
type layer struct {
	rows      Rows
	ids, gone prefixIndex

	scanned   sync.Once
	nonFinite []uint64 // the ids of rows with a NaN or an infinite weight
}

// ErrOrder means that the ids of a layer are not strictly ascending.
var ErrOrder = errors.New("ids are not ascending")

// Push returns t with r as a new top layer. The layer retains the memory of r.
func (t *Table) Push(r Rows, mem Memory) (*Table, error) {
	if n := max(len(r.IDs), len(r.Gone)); n > math.MaxUint32 {
		return nil, tidemill.Invalid("a layer has %d rows", "at most 4294967295 can be served; bound it with train.max_rows", n)
	}
	if len(r.Values) != len(r.IDs)*r.Words() {
		return nil, tidemill.Invalid("a layer has %d ids and %d weights", "each id needs one weight per table dimension", len(r.IDs), len(r.Values))
	}
	ids, ascending := newPrefixIndex(r.IDs, mem)
	gone, goneAscending := newPrefixIndex(r.Gone, mem)
	if !ascending || !goneAscending {
		return nil, ErrOrder
	}
	for _, id := range r.Gone {
		if ids.find(id) >= 0 {
			return nil, fmt.Errorf("%w: a layer both sets and deletes id %d", tidemill.ErrCorrupt, id)
		}
	}
	return &Table{layer: &layer{rows: r, ids: ids, gone: gone}, below: t}, nil
}

// Top returns the rows of the newest layer. The caller must not change them.
func (t *Table) Top() Rows { return t.rows }

// Below returns t without its newest layer.
func (t *Table) Below() *Table { return t.below }

// Layers returns t and all tables below it, the lowest first.
func (t *Table) Layers() []*Table {
	var all []*Table
	for ; t != nil; t = t.below {
		all = append(all, t)
	}
	slices.Reverse(all)
	return all
}

// Onto returns the n newest layers of t on top of another table. It copies no rows.
func (t *Table) Onto(n int, below *Table) *Table {
	if n == 0 {
		return below
	}
	return &Table{layer: t.layer, below: t.below.Onto(n-1, below)}
}

// Collapse returns t with its n newest layers merged into one. The result refers to none of their memory unless mem is a HeapAllocator.
func (t *Table) Collapse(n int, mem Memory) (*Table, error) {
	all := t.Layers()
	merged := all[max(0, len(all)-n):]
	runs := make([]Rows, len(merged))
	for i, l := range merged {
		runs[i] = l.rows
	}
	r, below := MergeSortedRuns(t.rows.Dim, runs, mem), merged[0].below
	if _, collected := mem.(HeapAllocator); !collected && len(r.IDs) > 0 && slices.ContainsFunc(runs, func(in Rows) bool { return unsafe.SliceData(in.IDs) == &r.IDs[0] }) {
		own := NewRows(r.Dim, r.Format, len(r.IDs), mem)
		copy(own.IDs, r.IDs)
		copy(own.Values, r.Values)
		r.IDs, r.Values = own.IDs, own.Values
	}
	if below == nil {
		r.Gone = nil
	}
	return below.Push(r, mem)
}

// Flat returns all rows of t, unpacked. It shares the memory of t where it can.
func (t *Table) Flat(dim int) Rows {
	var runs []Rows
	for _, l := range t.Layers() {
		runs = append(runs, l.rows)
	}
	r := MergeSortedRuns(dim, runs, HeapAllocator{}).Unpacked()
	r.Gone = nil
	return r
}

// Batch is the maximum number of ids in one call of Lookup.
const Batch = 64

// Lookup writes the weights of ids[i] to row i of dst. If t has no row for ids[i], it sets bit i of the result instead.
func (t *Table) Lookup(dst []float32, ids []uint64) (missing uint64) {
	open := uint64(1)<<len(ids) - 1
	var rows [Batch]unsafe.Pointer
	var at [Batch]uint8
	for ; t != nil && open != 0; t = t.below {
		r, words, n := &t.rows, t.rows.Words(), 0
		t.ids.prefetch(ids, open)
		for rest := open; rest != 0; rest &= rest - 1 {
			i := bits.TrailingZeros64(rest)
			if row := t.ids.find(ids[i]); row >= 0 {
				rows[n], at[n] = unsafe.Pointer(&r.Values[row*words]), uint8(i)
				n++
				open &^= 1 << i
			} else if len(r.Gone) > 0 && t.gone.find(ids[i]) >= 0 {
				open, missing = open&^(1<<i), missing|1<<i
			}
		}
		kernel.Prefetch(rows[:n], (4*words-1)/kernel.LineBytes+2)
		for k, row := range rows[:n] {
			out, packed := dst[int(at[k])*r.Dim:][:r.Dim], unsafe.Slice((*float32)(row), words)
			if r.Format == quant.Float32 {
				copy(out, packed)
			} else {
				r.Format.Unpack(out, packed)
			}
		}
	}
	return missing | open
}

// layerHolding returns the table whose newest layer has the current row of id, or nil.
func (t *Table) layerHolding(id uint64) *Table {
	for ; t != nil; t = t.below {
		if t.ids.find(id) >= 0 {
			return t
		}
		if t.gone.find(id) >= 0 {
			break
		}
	}
	return nil
}

// Has reports whether t has a row for id.
func (t *Table) Has(id uint64) bool { return t.layerHolding(id) != nil }

// FallbackRowID returns the id of a shard's fallback row, which is shared by all ids that the shard had no space for. Each
// shard has a different id, so that a model version can hold the fallback rows of all shards in one table.
func FallbackRowID(shard int) uint64 { return math.MaxUint64 - uint64(shard) }

// ShardOf returns the shard that holds the row with this id. Unlike tidemill.ShardOf, it also handles the ids that
// FallbackRowID returns.
func ShardOf(id uint64, shards int) int {
	if id > FallbackRowID(shards) {
		return int(math.MaxUint64 - id)
	}
	return tidemill.ShardOf(id, shards)
}

// ShardRows returns the number of rows in each shard, without the fallback rows. Each layer is counted once, so the first call takes
// time in proportion to the layers that are new. The caller must not change the result.
func (t *Table) ShardRows(shards int, mem Memory) []int64 {
	if t == nil {
		return make([]int64, shards)
	}
	t.counting.Lock()
	defer t.counting.Unlock()
	if t.counts[shards] != nil {
		return t.counts[shards]
	}
	counts := slices.Clone(t.below.ShardRows(shards, mem))
	for i, id := range t.rows.IDs {
		if id <= FallbackRowID(shards) && !t.below.Has(id) {
			counts[tidemill.ShardOf(id, shards)]++
		}
		if i%restRows == 0 {
			mem.Rest()
		}
	}
	for _, id := range t.rows.Gone {
		if id <= FallbackRowID(shards) && t.below.Has(id) {
			counts[tidemill.ShardOf(id, shards)]--
		}
	}
	if t.counts == nil {
		t.counts = map[int][]int64{}
	}
	t.counts[shards] = counts
	return counts
}

// NonFinite returns an id whose row has a NaN or an infinite weight. Each layer is scanned once.
func (t *Table) NonFinite(mem Memory) (id uint64, found bool) {
	for _, l := range t.Layers() {
		l.scanned.Do(func() { l.scanForNonFinite(mem) })
		for _, id := range l.nonFinite {
			if t.layerHolding(id) == l {
				return id, true
			}
		}
	}
	return 0, false
}

func (l *layer) scanForNonFinite(mem Memory) {
	r := &l.rows
	unpacked, restEvery := make([]float32, r.Dim), max(1, 4*restRows/max(1, r.Dim))
	for i, id := range r.IDs {
		weights := r.packedRow(i)
		if r.Format != quant.Float32 {
			r.Format.Unpack(unpacked, weights)
			weights = unpacked
		}
		for _, x := range weights {
			if x-x != 0 {
				l.nonFinite = append(l.nonFinite, id)
				break
			}
		}
		if i%restEvery == 0 {
			mem.Rest()
		}
	}
}

// TopBytes returns the memory of the newest layer, with its index.
func (t *Table) TopBytes() int64 {
	return t.rows.Bytes() + 4*int64(len(t.ids.begin)+len(t.gone.begin))
}

// Bytes returns the memory of all layers.
func (t *Table) Bytes() (n int64) {
	for ; t != nil; t = t.below {
		n += t.TopBytes()
	}
	return n
}
