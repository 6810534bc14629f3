//go:build !noasm

package kernel

// normalsAt is the vectorized part of Normals. It fills as many leading elements of dst as make up whole SIMD vectors,
// and returns their count.
func normalsAt(l Level, dst []float32, bits []uint64, scale float32) int {
	done := 0
	if n := len(dst) / 16; l == AVX512 && n > 0 {
		normals512(&dst[0], &bits[0], &normalTerms[0], n, scale)
		done = 16 * n
	}
	if n := (len(dst) - done) / 8; n > 0 {
		normals256(&dst[done], &bits[done], &normalTerms[0], n, scale)
		done += 8 * n
	}
	return done
}
