package kernel

import (
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"
	"testing"
)

// TestSHA256 hashes eight messages of random bytes, padded as the standard says, in one to three steps.
func TestSHA256(t *testing.T) {
	if !HasSIMDSHA256() {
		t.Skip("this machine or build hashes one message at a time")
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for blocks := 1; blocks < 40; blocks++ {
		var state [8][8]uint32
		var at [8]*byte
		var want [8][32]byte
		for m := range at {
			data := make([]byte, 64*blocks)
			n := len(data) - 9 - rng.IntN(55)
			for i := range n {
				data[i] = byte(rng.Uint32())
			}
			want[m] = sha256.Sum256(data[:n])
			data[n] = 0x80
			binary.BigEndian.PutUint64(data[len(data)-8:], uint64(8*n))
			at[m] = &data[0]
			for w, v := range [8]uint32{0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19} {
				state[w][m] = v
			}
		}
		SHA256EightMessages(&state, &at, blocks)
		for m := range at {
			var got [32]byte
			for w := range state {
				binary.BigEndian.PutUint32(got[4*w:], state[w][m])
			}
			if got != want[m] {
				t.Fatalf("%d blocks, message %d: %x, want %x", blocks, m, got, want[m])
			}
		}
	}
}

func BenchmarkSHA256(b *testing.B) {
	data := make([]byte, 1<<14)
	b.Run("one", func(b *testing.B) {
		b.SetBytes(int64(len(data)))
		for b.Loop() {
			sha256.Sum256(data)
		}
	})
	if !HasSIMDSHA256() {
		return
	}
	b.Run("eight", func(b *testing.B) {
		var state [8][8]uint32
		var at [8]*byte
		for m := range at {
			at[m] = &data[0]
		}
		b.SetBytes(8 * int64(len(data)))
		for b.Loop() {
			SHA256EightMessages(&state, &at, len(data)/64)
		}
	})
}
