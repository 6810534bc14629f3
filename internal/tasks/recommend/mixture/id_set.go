package mixture

// An idSet is a set of item ids that numbers them from 0, in the order in which they are added. It never holds the id 0, which no item
// has. Call reset before the first find.
type idSet struct {
	ids     []uint64 // the ids, indexed by their numbers
	slots   []uint64 // hash table of the ids, with linear probing; a free slot holds 0
	numbers []int32  // the number of the id in each slot
}

// reset empties the set, and sizes it for about n ids. Most slots stay free, so that few searches need a second step.
func (s *idSet) reset(n int) {
	size := 16
	for size < 8*n {
		size *= 2
	}
	if cap(s.slots) < size {
		s.slots, s.numbers = make([]uint64, size), make([]int32, size)
	}
	s.ids, s.slots = s.ids[:0], s.slots[:size]
	clear(s.slots)
}

// slot returns the index of the slot that holds id, or of the free one in which it belongs.
func (s *idSet) slot(id uint64) uint64 {
	mask := uint64(len(s.slots)) - 1
	at := id & mask
	for min(s.slots[at], s.slots[at]^id) != 0 { // one branch for both ends, because the processor cannot predict which it is
		at = (at + 1) & mask
	}
	return at
}

// count returns 1 if id is in the set, and 0 if it is not.
func (s *idSet) count(id uint64) (n int) {
	if s.slots[s.slot(id)] != 0 {
		n = 1
	}
	return n
}

// find returns the position of id in the order of insertion, or -1 if it is not in the set.
func (s *idSet) find(id uint64) int {
	if at := s.slot(id); s.slots[at] != 0 {
		return int(s.numbers[at])
	}
	return -1
}

// add inserts id if it is missing. It returns the position of id in the order of insertion, and whether id is new.
func (s *idSet) add(id uint64) (number int, added bool) {
	if 2*len(s.ids) >= len(s.slots) {
		ids := s.ids
		s.reset(len(ids) / 2)
		for _, known := range ids {
			s.add(known)
		}
	}
	at := s.slot(id)
	if added = s.slots[at] != id; added {
		s.slots[at], s.numbers[at] = id, int32(len(s.ids))
		s.ids = append(s.ids, id)
	}
	return int(s.numbers[at]), added
}
