package sparse

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"math/bits"
	"runtime"
	"slices"
	"sync"
	"unsafe"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/system/mapped"
)

// Table is an embedding table, stored as one layer of changed rows on top of an older Table. It is immutable and safe
// for concurrent use. A nil Table is empty.
type Table struct {
	*layer
	below *Table
	rows  int64 // number of the table's current rows; 0 if they have not been counted

	counting sync.Mutex
	counts   map[int][]int64 // cached results of ShardRows, keyed by the number of shards
}

// layer is the part of a Table that does not depend on the layers below.
type layer struct {
	run       Run
	ids, gone prefixIndex

	scanned   sync.Once
	nonFinite []uint64 // the ids of rows with a NaN or an infinite weight
}

// ErrOrder means that the ids of a layer are not strictly ascending.
var ErrOrder = errors.New("ids are not ascending")

// Push returns t with r as a new top layer. The layer retains the memory of r.
func (t *Table) Push(r Run, pause Pause) (*Table, error) {
	l := &layer{run: r}
	if err := r.Use(func(rows Rows) error { return l.buildIndexes(rows, pause) }); err != nil {
		return nil, err
	}
	l.run.file.ExpectScatteredReads()
	l.ids.file.ExpectScatteredReads()
	return &Table{layer: l, below: t}, nil
}

// PushChanges is like Push, but leaves out the entries of r that would not change t. It returns t if there are no others.
func (t *Table) PushChanges(r Run) (*Table, error) {
	changes, growth, err := r.differing(t)
	if err != nil || changes.Entries() == 0 {
		return t, err
	}
	rows, err := t.countRows()
	if err != nil {
		return nil, err
	}
	if t, err = t.Push(changes, nil); err == nil {
		t.rows = rows + int64(growth)
	}
	return t, err
}

// countRows returns the number of the table's current rows. It may leave out a fallback row.
func (t *Table) countRows() (n int64, err error) {
	if t != nil && t.rows > 0 {
		return t.rows, nil
	}
	err = mapped.Guard(func() error {
		n = t.ShardRows(1, nil)[0]
		return nil
	})
	return n, err
}

// buildIndexes checks the layer's rows, and builds the indexes of its ids.
func (l *layer) buildIndexes(r Rows, pause Pause) (err error) {
	if n := max(len(r.IDs), len(r.Gone)); n > math.MaxUint32 {
		return tidemill.Invalid("a layer has %d rows", "at most 4294967295 can be served; bound it with train.max_rows", n)
	}
	if len(r.Values) != len(r.IDs)*r.Words() {
		return tidemill.Invalid("a layer has %d ids and %d weights", "each id needs one weight per table dimension", len(r.IDs), len(r.Values))
	}
	if l.ids, err = newPrefixIndex(r.IDs, pause); err != nil {
		return err
	}
	if l.gone, err = newPrefixIndex(r.Gone, pause); err != nil {
		return err
	}
	for _, id := range r.Gone {
		if l.ids.find(id) >= 0 {
			return fmt.Errorf("%w: a layer both sets and deletes id %d", tidemill.ErrCorrupt, id)
		}
	}
	return nil
}

// Top returns the rows of the newest layer.
func (t *Table) Top() Run { return t.run }

// IDs returns an iterator over the ids of each layer, the lowest first. The caller must not keep or change the slices.
func (t *Table) IDs() iter.Seq[[]uint64] {
	return func(yield func([]uint64) bool) {
		defer runtime.KeepAlive(t)
		for _, l := range t.Layers() {
			if !yield(l.run.rows.IDs) {
				return
			}
		}
	}
}

// Failed reports whether the disk has failed to deliver a part of t, so that t must be loaded again.
func (t *Table) Failed() bool {
	for ; t != nil; t = t.below {
		if t.run.file.Failed() || t.ids.file.Failed() || t.gone.file.Failed() {
			return true
		}
	}
	return false
}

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

// Collapse returns t with its n newest layers merged into one.
func (t *Table) Collapse(n int, pause Pause) (*Table, error) {
	all := t.Layers()
	merged := all[max(0, len(all)-n):]
	r, err := Merge(t.run.Dim(), runsOf(merged), pause)
	if err != nil {
		return nil, err
	}
	below := merged[0].below
	if below == nil {
		r = r.WithGone(nil)
	}
	collapsed, err := below.Push(r, pause)
	if err == nil {
		collapsed.rows = t.rows
	}
	return collapsed, err
}

func runsOf(layers []*Table) []Run {
	runs := make([]Run, len(layers))
	for i, l := range layers {
		runs[i] = l.run
	}
	return runs
}

// Flat returns all rows of t, unpacked and in the heap. It shares the memory of t where it can.
func (t *Table) Flat(dim int) (Rows, error) {
	r, err := MergeInHeap(dim, runsOf(t.Layers()))
	r.Gone = nil
	return r.Unpacked(), err
}

// Batch is the maximum number of ids in one call of Lookup.
const Batch = 64

// Lookup writes the weights of ids[i] to row i of dst. If t has no row for ids[i], it sets bit i of the result instead.
func (t *Table) Lookup(dst []float32, ids []uint64) (missing uint64) { return t.lookup(dst, ids, true) }

// lookup implements Lookup. If the ids are scattered and the process waits for its disk, it requests the pages of all ids
// together, and so waits at most three times in a layer.
func (t *Table) lookup(dst []float32, ids []uint64, scattered bool) (missing uint64) {
	open := uint64(1)<<len(ids) - 1
	var rows [Batch]unsafe.Pointer
	var at [Batch]uint8
	for ; t != nil && open != 0; t = t.below {
		r, words, n := &t.run.rows, t.run.rows.Words(), 0
		cold := scattered && t.run.file != nil && mapped.Cold()
		t.ids.prefetch(ids, open, cold)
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
		if cold {
			mapped.Fetch(rows[:n], 4*words)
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
		runtime.KeepAlive(t)
	}
	return missing | open
}

// layerHolding returns the table whose newest layer has the current row of id, or nil.
func (t *Table) layerHolding(id uint64) *Table {
	defer runtime.KeepAlive(t)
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
func (t *Table) ShardRows(shards int, pause Pause) []int64 {
	if t == nil {
		return make([]int64, shards)
	}
	t.counting.Lock()
	defer t.counting.Unlock()
	if t.counts[shards] != nil {
		return t.counts[shards]
	}
	counts := slices.Clone(t.below.ShardRows(shards, pause))
	for i, id := range t.run.rows.IDs {
		if id <= FallbackRowID(shards) && !t.below.Has(id) {
			counts[tidemill.ShardOf(id, shards)]++
		}
		if i%restRows == 0 {
			pause.Rest()
		}
	}
	for _, id := range t.run.rows.Gone {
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
func (t *Table) NonFinite(pause Pause) (id uint64, found bool) {
	for _, l := range t.Layers() {
		l.scanned.Do(func() { l.scanForNonFinite(pause) })
		for _, id := range l.nonFinite {
			if t.layerHolding(id) == l {
				return id, true
			}
		}
	}
	return 0, false
}

func (l *layer) scanForNonFinite(pause Pause) {
	defer runtime.KeepAlive(l)
	r := &l.run.rows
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
			pause.Rest()
		}
	}
}

// TopBytes returns the size of the newest layer, with its index.
func (t *Table) TopBytes() int64 {
	return t.run.rows.Bytes() + 4*int64(len(t.ids.begin)+len(t.gone.begin))
}

// Bytes returns the size of all layers.
func (t *Table) Bytes() (n int64) {
	for ; t != nil; t = t.below {
		n += t.TopBytes()
	}
	return n
}

// TopHeapBytes returns the part of TopBytes that lies in the heap, and not in files.
func (t *Table) TopHeapBytes() int64 {
	n := t.TopBytes()
	if t.run.file != nil {
		n -= t.run.Bytes() - 8*int64(len(t.run.Gone()))
	}
	if t.ids.file != nil {
		n -= 4 * int64(len(t.ids.begin))
	}
	return n
}
