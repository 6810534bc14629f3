package kernel

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestNormalsAgreeBitForBit(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 5))
	const n = 1 << 16
	bits := make([]uint64, n)
	for i := range bits {
		bits[i] = r.Uint64()
	}
	// Edge cases: the ends of both ranges, powers of two, and the boundaries of the logarithm's range reduction.
	edges := []uint64{0, 1, 1<<32 - 1, 1 << 31, 1<<31 - 1, 1 << 30, 3 << 30, 0xb504f333, 0xb504f334, 0x5a827999, 0x5a82799a}
	for i, hi := range edges {
		for j, lo := range edges {
			bits[i*len(edges)+j] = hi<<32 | lo
		}
	}
	want := make([]float32, n)
	Generic.Normals(want, bits, 0.01)
	var sum, squares float64
	for _, v := range want[200:] {
		sum += float64(v)
		squares += float64(v) * float64(v)
	}
	if mean, deviation := sum/n, math.Sqrt(squares/n); math.Abs(mean) > 2e-4 || math.Abs(deviation-0.01) > 2e-4 {
		t.Errorf("mean %v and deviation %v of numbers of deviation 0.01", mean, deviation)
	}
	for _, level := range SupportedLevels() {
		for _, size := range []int{0, 1, 5, 8, 9, 16, 17, 31, n} {
			got := make([]float32, size+1)
			got[size] = 7
			level.Normals(got[:size], bits[:size], 0.01)
			for i, v := range got[:size] {
				if math.Float32bits(v) != math.Float32bits(want[i]) {
					t.Fatalf("%v: number %d of %d, of the bits %x, is %v, want %v", level, i, size, bits[i], v, want[i])
				}
			}
			if got[size] != 7 {
				t.Fatalf("%v wrote beyond %d numbers", level, size)
			}
		}
	}
}

func BenchmarkNormals(b *testing.B) {
	for _, level := range SupportedLevels() {
		b.Run(level.String(), func(b *testing.B) {
			dst, bits := make([]float32, 16), make([]uint64, 16)
			for i := range bits {
				bits[i] = rand.Uint64()
			}
			for b.Loop() {
				level.Normals(dst, bits, 0.01)
			}
		})
	}
}
