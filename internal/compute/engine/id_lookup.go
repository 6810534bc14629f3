package engine

import (
	"math/bits"
	"slices"

	"github.com/tidemill/tidemill"
)

// Scratch is the working memory of BuildIDLookup. The zero value is ready to use. One goroutine at a time may use it, for
// any number of tables and batches.
type Scratch struct {
	// runs holds the boundaries between groups of adjacent fields that all use the table, or all do not. It starts with
	// 0 and ends with the number of fields.
	runs []int
	// slots is a hash table with linear probing. A slot holds 0 or the complement of an index into Unique. The table is
	// kept as small as possible, so that it stays in the CPU caches. size is the number of slots for the next call,
	// assuming as many distinct ids as in the previous call.
	slots []uint32
	size  int
	uses  []bool
	// Buffers of SortByShard. place holds each id's shard and later its sorted position, starts holds each shard's first
	// position, and ids receives the sorted ids.
	place  []int32
	starts []int32
	ids    []uint64
}

// BuildIDLookup finds the distinct ids of a batch that a table needs, and the row of each occurrence, and stores them in
// look. It reuses the slices of look and allocates nothing in the steady state. The function uses reports whether a
// field uses the table; it is called once per field.
func BuildIDLookup(look *Lookup, scratch *Scratch, in *Inputs, uses func(field int) bool) {
	look.Unique = look.Unique[:0]
	look.Index = Sized(look.Index, len(in.IDs))
	if len(in.IDs) == 0 {
		return
	}
	scratch.uses = Sized(scratch.uses, in.Fields)
	scratch.runs = scratch.runs[:0]
	every := true
	for f := range scratch.uses {
		scratch.uses[f] = uses(f)
		every = every && scratch.uses[f]
		if f == 0 || scratch.uses[f] != scratch.uses[f-1] {
			scratch.runs = append(scratch.runs, f)
		}
	}
	scratch.runs = append(scratch.runs, in.Fields)
	scratch.resetHashTable(len(in.IDs))
	defer scratch.recordHashTableSize(look)
	if every {
		scratch.assignUniqueIndexes(look, in.IDs, look.Index)
		return
	}
	for i := range in.N {
		at := in.Offsets[i*in.Fields:]
		for r, f := range scratch.runs[:len(scratch.runs)-1] {
			lo, hi := at[f], at[scratch.runs[r+1]]
			if scratch.uses[f] {
				scratch.assignUniqueIndexes(look, in.IDs[lo:hi], look.Index[lo:hi])
				continue
			}
			for j := lo; j < hi; j++ {
				look.Index[j] = -1
			}
		}
	}
}

// Lookups builds a Lookup for every table of the model, reusing the memory of the slice look.
func Lookups(look []Lookup, scratch *Scratch, in *Inputs, m Model) []Lookup {
	n := len(m.Tables())
	for len(look) < n {
		look = append(look, Lookup{})
	}
	look = look[:n]
	for t := range look {
		BuildIDLookup(&look[t], scratch, in, func(f int) bool { return m.UsesField(t, f) })
	}
	return look
}

// SortByShard orders the distinct ids of a completed lookup by shard, for v shards. Within a shard they stay in order of first
// occurrence. A parameter server then finds each shard's rows together, and can serve shards in parallel.
func (s *Scratch) SortByShard(look *Lookup, v int) {
	n := len(look.Unique)
	s.place, s.starts, s.ids = Sized(s.place, n), Sized(s.starts, v+1), Sized(s.ids, n)
	// copy the slices to local variables, which the compiler keeps in registers
	unique, index, to, starts, sorted := look.Unique, look.Index, s.place[:n], s.starts, s.ids
	clear(starts)
	for k, id := range unique {
		shard := tidemill.ShardOf(id, v)
		to[k] = int32(shard)
		starts[shard+1]++
	}
	for i := range v {
		starts[i+1] += starts[i]
	}
	for k, id := range unique {
		shard := to[k]
		at := starts[shard]
		starts[shard], to[k], sorted[at] = at+1, at, id
	}
	look.Unique, s.ids = sorted, unique
	for j, k := range index {
		if k >= 0 {
			index[j] = to[k]
		}
	}
}

// fewestSlots is the minimum size of the hash table.
const fewestSlots = 16

// resetHashTable sizes and clears the hash table for a call with at most n distinct ids.
func (s *Scratch) resetHashTable(n int) {
	size := fewestSlots
	for size < 2*n && size < s.size {
		size *= 2
	}
	s.slots = Sized(s.slots, size)
	clear(s.slots)
}

// recordHashTableSize records the hash table size that this call needed, as the estimate for the next call.
func (s *Scratch) recordHashTableSize(look *Lookup) {
	s.size = fewestSlots
	for s.size < 2*(len(look.Unique)+addAtOnce) {
		s.size *= 2
	}
}

// addAtOnce is the number of ids for which add reserves capacity at a time.
const addAtOnce = 128

// assignUniqueIndexes writes the positions of ids in look.Unique to index, appending those that are new. At most half
// of the slots are ever filled.
func (s *Scratch) assignUniqueIndexes(look *Lookup, ids []uint64, index []int32) {
	for len(ids) > 0 {
		n, more := len(look.Unique), min(len(ids), addAtOnce)
		for 2*(n+more) > len(s.slots) {
			s.growHashTable(look.Unique)
		}
		unique := slices.Grow(look.Unique, more)[:n+more]
		look.Unique = unique[:insertIDsInHashTable(s.slots, unique, uint32(n), ids[:more], index)]
		ids, index = ids[more:], index[more:]
	}
}

// insertIDsInHashTable is the inner loop of add, and requires enough capacity. unique holds n ids on entry; insertIDsInHashTable returns the new
// count.
//
// The CPU cannot predict whether an id is new, so no branch depends on that. Each id is first appended to unique, and
// an empty slot is treated as pointing to that entry. The search thus always ends at an equal id.
func insertIDsInHashTable(slots []uint32, unique []uint64, n uint32, ids []uint64, index []int32) uint32 {
	mask := uint64(len(slots) - 1)
	shift := uint(bits.LeadingZeros64(mask))
	index = index[:len(ids)]
	for j, id := range ids {
		unique[n] = id
		h := firstHashSlot(id, shift)
		at := indexStoredInSlot(slots[h], n)
		for unique[at] != id {
			h = (h + 1) & mask
			at = indexStoredInSlot(slots[h], n)
		}
		slots[h], index[j] = ^at, int32(at)
		n += 1 - (at-n)>>31 // count the id without a branch if it is new, that is, if its position equals n
	}
	return n
}

// firstHashSlot returns the slot at which the search for an id begins, in a table of 2⁶⁴ >> shift slots.
func firstHashSlot(id uint64, shift uint) uint64 {
	return (id ^ id>>32) * 0x9e3779b97f4a7c15 >> (shift & 63)
}

// indexStoredInSlot returns the index stored in a slot, or n if the slot is empty. It equals min(^slot, n), which the compiler
// would translate to a branch.
func indexStoredInSlot(slot, n uint32) uint32 {
	return ^slot & (n | uint32(-int64(slot)>>63))
}

// growHashTable doubles the size of the hash table and reinserts the distinct ids.
func (s *Scratch) growHashTable(unique []uint64) {
	s.slots = Sized(s.slots, 2*len(s.slots))
	clear(s.slots)
	mask := uint64(len(s.slots) - 1)
	shift := uint(bits.LeadingZeros64(mask))
	for k, id := range unique {
		h := firstHashSlot(id, shift)
		for s.slots[h] != 0 {
			h = (h + 1) & mask
		}
		s.slots[h] = ^uint32(k)
	}
}

// Sized returns a slice of length n, reusing s if its capacity suffices. The contents are unspecified.
func Sized[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n, n+n/4)
	}
	return s[:n]
}
