package feature

import (
	"math"
	"math/bits"
	"strconv"

	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
)

// golden is 2⁶⁴ divided by the golden ratio: multiples of it spread small integers.
const golden = 0x9e3779b97f4a7c15

// Tags distinguish values of different kinds that have the same bits.
const (
	tagNull     = 0xd1b54a32d192ed03 // a null value
	tagOther    = 0x8cb92ba72f3d8dd7 // a value that is not in the vocabulary
	tagUnknown  = 0xabc98388fb8fac03 // a value whose buckets or vocabulary are not learned yet
	tagFloat    = 0x139408dcbbf7a44d // a number that is not a 64-bit integer
	tagUint     = 0x2545f4914f6cdd1d // an integer ≥ 2⁶³
	tagCross    = 0xff51afd7ed558ccd
	tagStrength = 0xc4ceb9fe1a85ec53 // the strength of an attended feature's match
)

// featureHashSeed is the seed of the feature called name.
func featureHashSeed(name string) uint64 { return xxh3.HashString(name) }

// hashNumber returns the id of the canonical number c under seed. For one seed, distinct numbers never collide.
func hashNumber(seed, c uint64) uint64 { return tidemill.Mix(seed + c*golden) }

// hashText is the id of a text under seed.
func hashText(seed uint64, b []byte) uint64 { return xxh3.HashSeed(b, seed) }

// specialValueID returns the id of a special value, such as null, under seed. tag identifies the value.
func specialValueID(seed, tag uint64) uint64 { return tidemill.Mix(tidemill.Mix(seed^tag) + tag) }

// hashBucketID maps the hash h evenly to one of n buckets, and returns that bucket's id under seed.
func hashBucketID(seed, h, n uint64) uint64 {
	k, _ := bits.Mul64(h, n)
	return hashNumber(seed, k)
}

// mixCrossedID mixes the id of the next crossed field into h, the hash of a feature cross. The order of the fields
// matters.
func mixCrossedID(h, id uint64) uint64 { return tidemill.Mix(h*golden + id) }

// canonicalUintBits and canonicalFloatBits give the canonical form of a number: equal values have equal
// forms, whatever the column's type. Integers in [-2⁶³, 2⁶³) are their two's complement.
func canonicalUintBits(x uint64) uint64 {
	if x > math.MaxInt64 {
		return tidemill.Mix(x ^ tagUint)
	}
	return x
}

func canonicalFloatBits(x float64) uint64 {
	if x >= -(1<<63) && x < 1<<63 {
		if i := int64(x); float64(i) == x {
			return uint64(i)
		}
	} else if x >= 1<<63 && x < 1<<64 {
		return canonicalUintBits(uint64(x)) // floats of this size are always integers
	}
	if x != x {
		x = math.NaN()
	}
	return tidemill.Mix(math.Float64bits(x) ^ tagFloat)
}

// canonicalNumberFromText reads a number written in a spec and gives its canonical form.
func canonicalNumberFromText(s string) (uint64, bool) {
	if i, err := strconv.ParseInt(s, 10, 64); err == nil {
		return uint64(i), true
	}
	if u, err := strconv.ParseUint(s, 10, 64); err == nil {
		return canonicalUintBits(u), true
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
		return 0, false
	}
	return canonicalFloatBits(f), true
}

// idToIndexMap maps ids to small integers. It uses linear probing in a power-of-two array that is at most half full. The zero
// value holds nothing. Id 0 marks a free slot, so it is stored separately.
type idToIndexMap struct {
	keys []uint64
	vals []int32
	mask uint64
	n    int
	zero int32 // value stored for id 0, or -1 if that id is absent
}

// newIDToIndexMap returns a set that maps each id to its position in ids. For duplicates, the first position wins.
func newIDToIndexMap(ids []uint64) *idToIndexMap {
	s := &idToIndexMap{zero: -1}
	size := 8
	for size < 2*len(ids)+2 {
		size *= 2
	}
	s.keys, s.vals, s.mask = make([]uint64, size), make([]int32, size), uint64(size-1)
	for i, id := range ids {
		s.put(id, int32(i))
	}
	return s
}

func (s *idToIndexMap) put(id uint64, v int32) {
	if id == 0 {
		if s.zero < 0 {
			s.zero = v
			s.n++
		}
		return
	}
	for j := (id * golden) >> 32 & s.mask; ; j = (j + 1) & s.mask {
		switch s.keys[j] {
		case id:
			return
		case 0:
			s.keys[j], s.vals[j] = id, v
			s.n++
			return
		}
	}
}

// get returns the value of id, or -1.
func (s *idToIndexMap) get(id uint64) int32 {
	if id == 0 {
		return s.zero
	}
	for j := (id * golden) >> 32 & s.mask; ; j = (j + 1) & s.mask {
		switch s.keys[j] {
		case id:
			return s.vals[j]
		case 0:
			return -1
		}
	}
}
