package feature

import (
	"encoding/binary"
	"math/bits"
	"unsafe"

	"golang.org/x/text/unicode/norm"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// hashTexts writes hashText of data[offs[i]:offs[i+1]] to dst[i], and the id empty for a text without bytes, such as a null.
func hashTexts(dst []uint64, seed, empty uint64, data []byte, offs []int32) {
	for i := 0; i < len(dst); {
		text := data[offs[i]:offs[i+1]]
		if n := len(text); n == 0 || (n >= 4 && n <= 8) {
			i += hashShortTexts(dst[i:], seed, empty, data, offs[i:])
			continue
		}
		dst[i] = hashText(seed, text)
		i++
	}
}

// hashShortTexts is hashTexts for texts of 0 or 4 to 8 bytes, which is typical of ids and hex hashes. It stops at any other, and returns
// the number of texts before it. It has XXH3's case for this length inline, since a call would keep the loop's variables out of registers.
func hashShortTexts(dst []uint64, seed, empty uint64, data []byte, offs []int32) int {
	// This part of XXH3 depends only on the seed. It uses bytes 8 to 23 of XXH3's secret.
	const secret = 0x1cad21f72c81017c ^ 0xdb979083e96dd4de
	flip := secret - (seed ^ uint64(bits.ReverseBytes32(uint32(seed)))<<32)
	const prime = 0x9fb21c651e98df25
	base, from := unsafe.Pointer(unsafe.SliceData(data)), uint64(offs[0])
	for i, end := range offs[1 : len(dst)+1] {
		to, h := uint64(uint32(end)), empty
		if n := to - from; n-4 <= 4 && to <= uint64(len(data)) {
			first, last := (*[4]byte)(unsafe.Add(base, from)), (*[4]byte)(unsafe.Add(base, to-4))
			h = (uint64(binary.LittleEndian.Uint32(last[:])) + uint64(binary.LittleEndian.Uint32(first[:]))<<32) ^ flip
			h ^= bits.RotateLeft64(h, 49) ^ bits.RotateLeft64(h, 24)
			h *= prime
			h ^= h>>35 + n
			h *= prime
			h ^= h >> 28
		} else if n != 0 {
			return i
		}
		dst[i], from = h, to
	}
	return len(dst)
}

// toNFC returns text in Unicode normalization form NFC, which merges letters with their combining accents.
func toNFC(text []byte) []byte {
	if rows.IsASCII(text) || norm.NFC.IsNormal(text) {
		return text
	}
	return norm.NFC.Bytes(text)
}

// textID hashes a text value to its id, after Unicode normalization if the field enables it.
func (c *categoryEncoder) textID(text []byte) uint64 {
	if c.composed {
		text = toNFC(text)
	}
	return hashText(c.seed, text)
}

// rehashNonNFC recomputes the ids that hashTexts gave to texts that are not in NFC.
func (c *categoryEncoder) rehashNonNFC(dst []uint64, data []byte, offs []int32) {
	if rows.IsASCII(data[offs[0]:offs[len(dst)]]) {
		return
	}
	for i := range dst {
		if text := data[offs[i]:offs[i+1]]; !rows.IsASCII(text) && !norm.NFC.IsNormal(text) {
			dst[i] = hashText(c.seed, norm.NFC.Bytes(text))
		}
	}
}

// knownASCII reports whether the values in [lo, hi) are all ASCII. It reports false if the layout has no offsets, because the
// values cannot then be checked as one slice.
func (t *textReader) knownASCII(lo, hi int) bool {
	switch {
	case lo == hi:
		return true
	case t.o32 != nil:
		return rows.IsASCII(t.data[t.o32[t.off+lo]:t.o32[t.off+hi]])
	case t.o64 != nil:
		return rows.IsASCII(t.data[t.o64[t.off+lo]:t.o64[t.off+hi]])
	}
	return false
}
