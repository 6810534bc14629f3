package mixture

// An idSet is a set of item ids that numbers them from 0, in the order in which they are added. Call reset before the first find.
type idSet struct {
	ids       []uint64 // the ids, indexed by their numbers
	hashSlots []int32  // hash table with linear probing; a slot holds 1 plus an index into ids, or 0 if it is free
}

// reset empties the set, and sizes it for about n ids.
func (s *idSet) reset(n int) {
	size := 16
	for size < 4*n {
		size *= 2
	}
	if cap(s.hashSlots) < size {
		s.hashSlots = make([]int32, size)
	}
	s.ids, s.hashSlots = s.ids[:0], s.hashSlots[:size]
	clear(s.hashSlots)
}

// slot returns the slot that holds id, or the free one in which it belongs.
func (s *idSet) slot(id uint64) *int32 {
	mask := uint64(len(s.hashSlots) - 1)
	for at := id; ; at++ {
		if slot := &s.hashSlots[at&mask]; *slot == 0 || s.ids[*slot-1] == id {
			return slot
		}
	}
}

// find returns the position of id in the order of insertion, or -1 if it is not in the set.
func (s *idSet) find(id uint64) int { return int(*s.slot(id)) - 1 }

// add inserts id if it is missing. It returns the position of id in the order of insertion, and whether id is new.
func (s *idSet) add(id uint64) (number int, added bool) {
	if 2*len(s.ids) >= len(s.hashSlots) {
		ids := s.ids
		s.reset(len(ids))
		for _, known := range ids {
			s.add(known)
		}
	}
	slot := s.slot(id)
	if added = *slot == 0; added {
		s.ids = append(s.ids, id)
		*slot = int32(len(s.ids))
	}
	return int(*slot) - 1, added
}
