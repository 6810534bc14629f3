package lookup

import (
	"iter"
	"math/bits"
)

// A keyIndex maps the hashes of keys to rows. It takes about 32 bytes for a key, and a Go map up to 57. Keys cannot be removed.
type keyIndex struct {
	shards [64]indexShard // each grows by itself, which keeps the pauses short
	keys   int
}

// An indexShard is a hash table with linear probing.
type indexShard struct {
	slots []indexSlot
	used  int
}

type indexSlot struct {
	key uint64 // NoKey in a free slot
	row row
}

// slot returns the slot of a key, or the free one that it would get.
func (s *indexShard) slot(key uint64) *indexSlot {
	i, _ := bits.Mul64(key, uint64(len(s.slots)))
	for s.slots[i].key != key && s.slots[i].key != NoKey {
		if i++; i == uint64(len(s.slots)) {
			i = 0
		}
	}
	return &s.slots[i]
}

// get returns the row of a key, and whether the key was added.
func (x *keyIndex) get(key uint64) (row, bool) {
	s := &x.shards[key%uint64(len(x.shards))]
	if s.used == 0 {
		return "", false
	}
	slot := s.slot(key)
	return slot.row, slot.key != NoKey
}

// at returns the place of a key's row, which is valid until the next call. It adds the key if it is new.
func (x *keyIndex) at(key uint64) (place *row, known bool) {
	s := &x.shards[key%uint64(len(x.shards))]
	if 20*(s.used+1) > 17*len(s.slots) {
		old := s.slots
		s.slots = make([]indexSlot, 8+len(old)*5/4)
		for _, slot := range old {
			if slot.key != NoKey {
				*s.slot(slot.key) = slot
			}
		}
	}
	slot := s.slot(key)
	if known = slot.key == key; !known {
		slot.key = key
		s.used++
		x.keys++
	}
	return &slot.row, known
}

// all returns the keys whose row is not "".
func (x *keyIndex) all() iter.Seq2[uint64, row] {
	return func(yield func(uint64, row) bool) {
		for i := range x.shards {
			for _, slot := range x.shards[i].slots {
				if slot.row != "" && !yield(slot.key, slot.row) {
					return
				}
			}
		}
	}
}
