package engine

import "github.com/tidemill/tidemill"

// Scratch is the memory that BuildLookup works in. The zero value is ready; one goroutine at
// a time may use it, for any number of tables and batches.
type Scratch struct {
	runs []int // fields at which uses changes, from 0 to their number
	// slots is open addressing by linear probing: 0, or 1 and the index into Unique. It is kept as small
	// as the distinct ids allow, so that it stays in the processor's caches: size is what they need next,
	// if they are as many as in the call before.
	slots []uint32
	size  int
	uses  []bool
	// Of Sort: the shard of each id, then where it goes; where a shard's begin; the ids.
	place  []int32
	starts []int32
	ids    []uint64
}

// BuildLookup finds the distinct ids that a table needs of in and writes them, and where each
// occurrence finds its row, to look, whose slices it reuses. uses says whether a field looks
// up in the table; it is asked once for each field. In the steady state nothing is allocated.
func BuildLookup(look *Lookup, scratch *Scratch, in *Inputs, uses func(field int) bool) {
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
	scratch.begin(len(in.IDs))
	defer scratch.end(look)
	if every {
		scratch.add(look, in.IDs, look.Index)
		return
	}
	for i := range in.N {
		at := in.Offsets[i*in.Fields:]
		for r, f := range scratch.runs[:len(scratch.runs)-1] {
			lo, hi := at[f], at[scratch.runs[r+1]]
			if scratch.uses[f] {
				scratch.add(look, in.IDs[lo:hi], look.Index[lo:hi])
				continue
			}
			for j := lo; j < hi; j++ {
				look.Index[j] = -1
			}
		}
	}
}

// Lookups builds the lookup of every table of m, reusing look.
func Lookups(look []Lookup, scratch *Scratch, in *Inputs, m Model) []Lookup {
	n := len(m.Tables())
	for len(look) < n {
		look = append(look, Lookup{})
	}
	look = look[:n]
	for t := range look {
		BuildLookup(&look[t], scratch, in, func(f int) bool { return m.UsesField(t, f) })
	}
	return look
}

// Sort brings the distinct ids of look, all of which have been built, into the order of their shards
// of v, those of one shard in order of first occurrence. A parameter server finds rows of one shard
// close to each other, and can serve shards at the same time.
func (s *Scratch) Sort(look *Lookup, v int) {
	n := len(look.Unique)
	s.place, s.starts, s.ids = Sized(s.place, n), Sized(s.starts, v+1), Sized(s.ids, n)
	clear(s.starts)
	for k, id := range look.Unique {
		shard := tidemill.ShardOf(id, v)
		s.place[k] = int32(shard)
		s.starts[shard+1]++
	}
	for i := range v {
		s.starts[i+1] += s.starts[i]
	}
	for k, id := range look.Unique {
		at := s.starts[s.place[k]]
		s.starts[s.place[k]]++
		s.place[k], s.ids[at] = at, id
	}
	look.Unique, s.ids = s.ids, look.Unique
	for j, k := range look.Index {
		if k >= 0 {
			look.Index[j] = s.place[k]
		}
	}
}

// fewestSlots is how many slots there are at least.
const fewestSlots = 16

// begin starts a call with at most n distinct ids.
func (s *Scratch) begin(n int) {
	size := fewestSlots
	for size < 2*n && size < s.size {
		size *= 2
	}
	s.slots = Sized(s.slots, size)
	clear(s.slots)
}

// end notes how many slots a call like this one needs.
func (s *Scratch) end(look *Lookup) {
	s.size = fewestSlots
	for s.size < 2*len(look.Unique) {
		s.size *= 2
	}
}

// add writes the positions of ids in look.Unique to index, appending those that are new. At most half
// of the slots are ever filled.
func (s *Scratch) add(look *Lookup, ids []uint64, index []int32) {
	unique, slots := look.Unique, s.slots
	mask := uint64(len(slots) - 1)
	for j, id := range ids {
		for h := tidemill.Mix(id); ; h++ {
			at := slots[h&mask]
			if at == 0 {
				index[j] = int32(len(unique))
				unique = append(unique, id)
				slots[h&mask] = uint32(len(unique))
				if 2*len(unique) > len(slots) {
					slots = s.double(unique)
					mask = uint64(len(slots) - 1)
				}
				break
			}
			if unique[at-1] == id {
				index[j] = int32(at - 1)
				break
			}
		}
	}
	look.Unique = unique
}

// double makes twice as many slots for the distinct ids so far, and returns them.
func (s *Scratch) double(unique []uint64) []uint32 {
	s.slots = Sized(s.slots, 2*len(s.slots))
	clear(s.slots)
	mask := uint64(len(s.slots) - 1)
	for k, id := range unique {
		h := tidemill.Mix(id)
		for s.slots[h&mask] != 0 {
			h++
		}
		s.slots[h&mask] = uint32(k + 1)
	}
	return s.slots
}

// Sized returns a slice of length n, s itself where it is large enough. Its contents are
// unspecified.
func Sized[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n, n+n/4)
	}
	return s[:n]
}
