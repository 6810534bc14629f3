package feature

import (
	"encoding/binary"
	"math/bits"

	"golang.org/x/text/unicode/norm"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// hashTexts writes hashText of data[offs[i]:offs[i+1]] to dst[i]. For texts of 4 to 8 bytes, which is typical of ids
// and hex hashes, it inlines XXH3's short-input case.
func hashTexts(dst []uint64, seed uint64, data []byte, offs []int32) {
	offs = offs[:len(dst)+1]
	// Precompute the part of XXH3 for 4 to 8 bytes that depends only on the seed. It uses bytes 8 to 23 of XXH3's
	// secret.
	const secret = 0x1cad21f72c81017c ^ 0xdb979083e96dd4de
	flip := secret - (seed ^ uint64(bits.ReverseBytes32(uint32(seed)))<<32)
	const prime = 0x9fb21c651e98df25
	from, empty := offs[0], hashText(seed, nil)
	for i := range dst {
		to := offs[i+1]
		text := data[from:to]
		from = to
		if n := len(text); n >= 4 && n <= 8 {
			h := (uint64(binary.LittleEndian.Uint32(text[n-4:])) + uint64(binary.LittleEndian.Uint32(text))<<32) ^ flip
			h ^= bits.RotateLeft64(h, 49) ^ bits.RotateLeft64(h, 24)
			h *= prime
			h ^= h>>35 + uint64(n)
			h *= prime
			dst[i] = h ^ h>>28
			continue
		}
		dst[i] = empty
		if len(text) > 0 { // an empty text gets the precomputed hash; so does a null value, whose length is 0 too
			dst[i] = hashText(seed, text)
		}
	}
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
