package ps

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Packed tables arrive with the same bits, also after long runs of zeros or of other values, and in a used buffer.
func TestPackedTablesKeepTheirBits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		tables := make([][]float32, rapid.IntRange(0, 3).Draw(t, "tables"))
		for i := range tables {
			for range rapid.IntRange(0, 8).Draw(t, "runs") {
				bits := rapid.SampledFrom([]uint32{0, 0, 1 << 31, 1, 0x7fc00001, 0x3f800000}).Draw(t, "bits")
				n := rapid.SampledFrom([]int{1, 1, 2, 3, 9, math.MaxUint16, math.MaxUint16 + 1, 140_000}).Draw(t, "length")
				tables[i] = append(tables[i], slices.Repeat([]float32{math.Float32frombits(bits)}, n)...)
			}
		}
		sent, packed := encodeTables(tables, rapid.IntRange(0, 4).Draw(t, "pages"), new([]byte))
		got, err := decodeTables([][]float32{{1, 2, 3}, {4}}, sent, packed)
		if err != nil || !slices.EqualFunc(got, tables, func(a, b []float32) bool { return bytes.Equal(aliasAsBytes(a), aliasAsBytes(b)) }) {
			t.Fatalf("the tables have changed: %v", err)
		}
	})
}

func TestZerosAreNotSent(t *testing.T) {
	pages := make([]float32, 50_000)
	pages[7], pages[30_000] = 1, 2
	if n := len(packSparseFloats(nil, pages)); n > 20 {
		t.Errorf("two values take %d bytes", n)
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(packSparseFloats(nil, []float32{0, 0, 0, 1, 0, 2, 0, 0}))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, data []byte) {
		const most = 1 << 16
		values, ok := unpackSparseFloats(nil, data, most)
		if !ok {
			return
		}
		if again, ok := unpackSparseFloats(nil, packSparseFloats(nil, values), most); !ok || len(values) > most || !bytes.Equal(aliasAsBytes(again), aliasAsBytes(values)) {
			t.Fatalf("%d values change when they are packed again", len(values))
		}
	})
}
