package sparse

import (
	"math/bits"
	"unsafe"

	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/system/mapped"
)

// prefixIndex finds an id in a sorted list by the id's leading bits, its prefix. Ids are hashes, so each prefix has about the
// same number of ids. Unlike a hash table, the index is built in one sequential pass. If ids are not hashes, the search
// within a prefix takes longer.
type prefixIndex struct {
	ids   []uint64
	begin []uint32 // start position in ids of each prefix; one extra entry holds len(ids)
	shift uint     // an id's prefix is id >> shift, capped at the last prefix

	file *mapped.File // holds begin; nil if that lies in the heap
}

// newPrefixIndex returns the index of ids. It returns ErrOrder unless they are strictly ascending.
func newPrefixIndex(ids []uint64, pause Pause) (x prefixIndex, err error) {
	n, prefixes, log := len(ids), 1, 0
	if n == 0 {
		return x, nil
	}
	for 4*prefixes < n { // aim at two to four ids per prefix, which fit in one or two cache lines
		prefixes, log = 2*prefixes, log+1
	}
	// The bit length of ids is estimated from the median id, so a few outliers do not affect it.
	x = prefixIndex{ids: ids, shift: uint(max(0, min(64, bits.Len64(ids[n/2])+1)-log))}
	words, file, err := mapped.Allocate(prefixes/2 + 1)
	if err != nil {
		return x, err
	}
	x.begin, x.file = asUint32s[uint32](words)[:prefixes+1], file
	ends, last, before := x.begin[1:], uint64(prefixes-1), uint64(0)
	ascending := true
	for i, id := range ids { // this loop has no branch that depends on the values of the ids
		ascending = ascending && (id > before || i == 0)
		before = id
		ends[min(id>>x.shift, last)] = uint32(i + 1)
		if i%(4*restRows) == 0 {
			pause.Rest()
		}
	}
	for i := range ends { // fill in the prefixes that have no ids
		ends[i] = max(ends[i], x.begin[i])
		if i%(4*restRows) == 0 {
			pause.Rest()
		}
	}
	if !ascending {
		return x, ErrOrder
	}
	return x, nil
}

// asUint32s returns the memory of words as twice as many 32-bit values.
func asUint32s[T uint32 | float32](words []uint64) []T {
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(words))), 2*len(words))
}

func (x *prefixIndex) prefix(id uint64) int { return int(min(id>>x.shift, uint64(len(x.begin)-2))) }

// find returns the position of id, or -1.
func (x *prefixIndex) find(id uint64) int {
	if len(x.ids) == 0 {
		return -1
	}
	at := x.prefix(id)
	lo, hi := int(x.begin[at]), int(x.begin[at+1])
	for hi-lo > 8 {
		if mid := (lo + hi) / 2; x.ids[mid] <= id {
			lo = mid
		} else {
			hi = mid
		}
	}
	for i, have := range x.ids[lo:hi] {
		if have == id {
			return lo + i
		}
	}
	return -1
}

// cachedIDs is the number of ids up to which an index fits in the CPU caches and needs no prefetching.
const cachedIDs = 1 << 12

// prefetch loads into the CPU cache the memory that prefixIndex.find will read for several ids, so that the cache misses
// overlap. ids[i] is included if bit i of the argument open is set. If cold is set, it also starts the reads from the disk.
func (x *prefixIndex) prefetch(ids []uint64, open uint64, cold bool) {
	if len(x.ids) <= cachedIDs {
		return
	}
	var next [Batch]unsafe.Pointer
	n := 0
	for ; open != 0; open &= open - 1 {
		next[n] = unsafe.Pointer(&x.begin[x.prefix(ids[bits.TrailingZeros64(open)])])
		n++
	}
	if cold && x.file != nil {
		mapped.Fetch(next[:n], 8)
	}
	kernel.Prefetch(next[:n], 1)
	k := 0
	for _, begin := range next[:n] {
		if row := int(*(*uint32)(begin)); row < len(x.ids) {
			next[k] = unsafe.Pointer(&x.ids[row])
			k++
		}
	}
	if cold {
		mapped.Fetch(next[:k], kernel.LineBytes)
	}
	kernel.Prefetch(next[:k], 2)
}
