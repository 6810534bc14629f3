//go:build !noasm

package kernel

// This file computes products with the bfloat16 instructions of AVX-512, which process two steps of l at once. Rows of
// A are rounded but keep their layout. Whether packing them into tiles pays off, as it does for float32, has not been
// measured.
//
// # bfloat16 products
//
// architecture.precision: bfloat16 rounds both factors of the products in hidden and cross layers. That about doubles the kernels' speed on
// CPUs with VDPBF16PS. Sums, weights and all other parts stay float32. On a million clicks, a DeepFM's AUC changed from 0.7666 to 0.7665.
// Precision is part of the architecture, so the gate and serving round in the same way.
//
// Rejected:
//   - A separate instruction level. It would needlessly pin float32 jobs to such CPUs.
//   - bfloat16 in training only. The gate would evaluate a different model from the trained one.
//   - Dense weights in bfloat16. Small updates would be rounded away.

// tileStride is the row length of a copied tile of Aᵀ: one 512-bit vector.
const tileStride = 16

// evenBlockDepth divides k into equal parts of at most maxDepth, and returns their size.
func evenBlockDepth(k int) int {
	parts := max(1, (k+maxDepth-1)/maxDepth)
	return (k + parts - 1) / parts
}

func (g *Gemm) multiplyBF16(c, a []float32, b *Panels, m int, bias []float32, relu bool, y []float32) {
	t := b.tiling()
	n, k, step := b.n, b.units, evenBlockDepth(b.units)
	count := (m + t.rows - 1) / t.rows
	for tileAt, i := 0, 0; tileAt < count; tileAt++ {
		rows := (m - i) / (count - tileAt)
		ct := c[i*n : (i+rows)*n]
		for r := 0; r < len(ct); r += n {
			g.level.start(ct[r:r+n], bias)
		}
		g.a = grow(g.a, rows*k)
		if b.k > 0 {
			for r := range rows {
				halve512(&g.a[r*k], &a[(i+r)*b.k], b.k)
			}
		}
		for l := 0; l < k; l += step {
			t.runMicroKernelsPacked(ct, g.a[l:], b, l, tile{rows: rows, n: n, k: min(k-l, step), ldc: n, ras: k, cas: 1})
		}
		var part []float32
		if y != nil {
			part = y[i*n : (i+rows)*n]
		}
		g.level.applyReLUAndMask(ct, relu, part)
		i += rows
	}
}

func (g *Gemm) multiplyTransposedBF16(c, a []float32, b *Panels, m, from, to int) {
	t := b.tiling()
	n, k, step := b.n, b.units, evenBlockDepth(b.units)
	count := (to - from + t.rows - 1) / t.rows
	for tileAt, i := 0, from; tileAt < count; tileAt++ {
		rows := (to - i) / (count - tileAt)
		for l := 0; l < k; l += step {
			kb := min(k-l, step)
			g.packBF16PairTileT(a, b, m, i, rows, l, kb)
			t.runMicroKernelsPacked(c[i*n:], g.a, b, l, tile{rows: rows, n: n, k: kb, ldc: n, ras: 1, cas: tileStride})
		}
		i += rows
	}
}

// packBF16PairTileT copies a tile of A [k × m] to g.a as bfloat16 pairs, tileStride values apart. The tile starts at column i
// and at the pair of rows l.
func (g *Gemm) packBF16PairTileT(a []float32, b *Panels, m, i, rows, l, kb int) {
	g.a = grow(g.a, kb*tileStride)
	count := min(2*kb, b.k-2*l)
	pairs := count / 2
	if pairs > 0 {
		pairRows512(&g.a[0], &a[2*l*m+i], pairs, 4*tileStride, 4*m, 1<<rows-1, 0)
	}
	if count&1 != 0 {
		var two [2 * tileStride]float32
		copy(two[:], a[(2*(l+pairs))*m+i:][:rows])
		pairRows512(&g.a[pairs*tileStride], &two[0], 1, 4*tileStride, 4*tileStride, 1<<rows-1, 0)
	}
}
