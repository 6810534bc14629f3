package mixture

// idSet numbers the ids of items in the order in which they are added.
type idSet struct {
	ids   []uint64
	slots []int32 // hash table with linear probing; a slot holds 1 plus an index into ids, or 0 if it is free
}

// reset empties the set, and sizes it for about n ids.
func (s *idSet) reset(n int) {
	size := 16
	for size < 4*n {
		size *= 2
	}
	if cap(s.slots) < size {
		s.slots = make([]int32, size)
	}
	s.ids, s.slots = s.ids[:0], s.slots[:size]
	clear(s.slots)
}

// slot returns the slot that holds id, or the free one in which it belongs.
func (s *idSet) slot(id uint64) *int32 {
	mask := uint64(len(s.slots) - 1)
	for at := id; ; at++ {
		if slot := &s.slots[at&mask]; *slot == 0 || s.ids[*slot-1] == id {
			return slot
		}
	}
}

// find returns the number of id, or -1.
func (s *idSet) find(id uint64) int { return int(*s.slot(id)) - 1 }

// add returns the number of id, and whether it is new.
func (s *idSet) add(id uint64) (number int, added bool) {
	if 2*len(s.ids) >= len(s.slots) {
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
