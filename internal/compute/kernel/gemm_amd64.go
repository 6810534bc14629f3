//go:build !noasm

package kernel

import "unsafe"

// Blocking parameters of a product. They do not affect the result's bits, because each element is summed in the same
// order in any tile.
const (
	// breadth is the maximum number of columns of B that are packed at once, into panels one tile wide.
	breadth = 512
	// packRows is the number of rows of A below which packing B costs more than it saves.
	packRows = 24
)

// A tiling describes the tiles of C that the micro-kernels of one instruction level compute. A tile has at most rows ×
// width elements. The field lanes is the number of elements in a SIMD vector.
type tiling struct {
	level              Level
	rows, width, lanes int
	// An alternative tile shape is short and wide. The field tallest is its maximum number of rows, and the field wide
	// its number of columns.
	tallest, wide int

	half  bool // true if A and B hold pairs of bfloat16
	flush bool // true if denormal values are treated as zero; AVX512 only
}

func (l Level) tiling() tiling {
	if l == AVX512 {
		return tiling{level: l, rows: 12, width: 32, lanes: 16, tallest: 3, wide: 128}
	}
	return tiling{level: l, rows: 6, width: 16, lanes: 8, tallest: 2, wide: 32}
}

// multiply adds A·B to C, with A [m × k], B [k × n] and a contiguous C [m × n]. No matrix may be empty.
func (g *Gemm) multiply(c []float32, a, b matrix, m, n, k int) {
	t := g.level.tiling()
	if b.cs == 1 && m < packRows {
		step := k
		if m > t.tallest {
			step = max(blockValues/n, 64) // use only as many rows of B as stay in the cache for the next row of tiles
		}
		// Tiles read B column by column, which hardware prefetchers do not predict. With few rows of A, the processor
		// overlaps several loads of B without help.
		ahead := m > t.tallest && (t.level == AVX2 || t.maxTileRows(m) > 7)
		for l := 0; l < k; l += step {
			s := tile{n: n, k: min(step, k-l), ldc: n, ras: a.rs, cas: a.cs, ldb: b.rs, step: 1}
			if ahead {
				Prefetch([]unsafe.Pointer{unsafe.Pointer(&b.v[l*n])}, (s.k*n+15)/16)
			}
			t.forEachRowTile(m, func(i, rows int) {
				s.rows = rows
				t.runMicroKernels(c[i*n:], a.v[i*a.rs+l*a.cs:], b.v[l*b.rs:], s)
			})
		}
		return
	}
	g.multiplyPacked(c, a, b, m, n, k)
}

// turnedRow adds a·Bᵀ to the single row c, with B [n × k]. It transposes blocks of B in registers, because packing
// all of B would cost more than the product.
func (g *Gemm) turnedRow(c, a, b []float32, n, k int) {
	const high = 16 // number of rows in a block
	wide, dot := 16, turnedDot512x16
	if g.level == AVX2 {
		wide, dot = 8, turnedDot256
	}
	if n < high {
		g.multiply(c, matrix{a, k, 1}, matrix{b, 1, k}, 1, n, k)
		return
	}
	g.a = grow(g.a, high*wide+wide+high)
	block, last, end := g.a[:high*wide], g.a[high*wide:][:wide], g.a[high*wide+wide:][:high]
	// The function each calls do for every block of B's rows from row j on, with a pointer to the block's sums. The
	// last block is shifted back so that it ends at B's last row.
	each := func(j int, do func(j int, sums *float32)) {
		for ; j+high <= n; j += high {
			do(j, &c[j])
		}
		if j < n {
			from := n - high
			clear(end)
			copy(end[j-from:], c[j:n])
			do(from, &end[0])
			copy(c[j:n], end[j-from:])
		}
	}
	if blocks := k / wide; blocks > 0 {
		j := 0
		if g.level == AVX512 {
			for ; j+2*high <= n; j += 2 * high { // two blocks at a time hide the latency of the dependent additions
				turnedDot512x32(&c[j], &a[0], &b[j*k], blocks, 4*k)
			}
		}
		each(j, func(j int, sums *float32) { dot(sums, &a[0], &b[j*k], blocks, 4*k) })
	}
	if rest := k % wide; rest > 0 {
		// Pad beyond k with products of 0 and -0, which change no sum.
		clear(last[copy(last, a[k-rest:k]):])
		each(0, func(j int, sums *float32) {
			for i := range high {
				row := block[i*wide : (i+1)*wide]
				for l := copy(row, b[(j+i+1)*k-rest:(j+i+1)*k]); l < wide; l++ {
					row[l] = negativeZero
				}
			}
			dot(sums, &last[0], &block[0], 1, 4*wide)
		})
	}
}

// maxTileRows returns the number of rows in the tallest tile when forEachRowTile divides m rows. That tile is the first one.
func (t tiling) maxTileRows(m int) int {
	count := (m + t.rows - 1) / t.rows
	return (m + count - 1) / count
}

// forEachRowTile divides m rows into as few tiles as possible, with nearly equal sizes, and calls do for each.
func (t tiling) forEachRowTile(m int, do func(i, rows int)) {
	count := (m + t.rows - 1) / t.rows
	base, extra := m/count, m%count
	for i, at := 0, 0; i < count; i++ {
		rows := base
		if i < extra {
			rows++
		}
		do(at, rows)
		at += rows
	}
}

// tile describes the memory layout of a row of tiles. Lengths and strides count values. If j is a multiple of the tile
// width, column j of B begins at step·j.
type tile struct {
	rows, n, k         int
	ldc, ras, cas, ldb int
	step               int
}

// runMicroKernels runs the micro-kernels of one row of tiles.
func (t tiling) runMicroKernels(c, a, b []float32, s tile) {
	if t.level == AVX2 && s.ras == 1 && s.step == 1 && s.rows > t.tallest && s.n%t.width == 0 {
		t.multiplyColumnMajorTileRow(c, a, b, s)
		return
	}
	for j := 0; j < s.n; {
		width := t.width
		if s.rows <= t.tallest && s.step == 1 && s.n-j >= t.wide {
			width = t.wide
		}
		width = min(width, s.n-j)
		vectors := (width + t.lanes - 1) / t.lanes
		last := width - (vectors-1)*t.lanes
		if t.level == AVX512 {
			mask := uint32(1)<<last - 1
			if t.half {
				gemmTileAVX512BF16(s.rows, vectors, &c[j], &a[0], &b[s.step*j], s.k, 4*s.ldc, 4*s.ras, 4*s.cas, 4*s.ldb, mask)
			} else {
				gemmTileAVX512(s.rows, vectors, &c[j], &a[0], &b[s.step*j], s.k, 4*s.ldc, 4*s.ras, 4*s.cas, 4*s.ldb, mask)
			}
		} else {
			var mask *int32
			if last < t.lanes {
				mask = &masks256[8-last]
			}
			gemmTileAVX2(s.rows, vectors, &c[j], &a[0], &b[s.step*j], s.k, 4*s.ldc, 4*s.ras, 4*s.cas, 4*s.ldb, mask)
		}
		j += width
	}
}

// masks256[8-n:] selects the first n of 8 lanes.
var masks256 = [16]int32{-1, -1, -1, -1, -1, -1, -1, -1}

// packB copies the kb × nb block of B at row l and column j into panels of one tile's width, padded with zeros.
func (g *Gemm) packB(b matrix, l, j, kb, nb int) {
	t := g.level.tiling()
	g.b = grow(g.b, (nb+t.width-1)/t.width*t.width*kb)
	for p := 0; p < nb; p += t.width {
		panel := g.b[p*kb : (p+t.width)*kb]
		width := min(nb-p, t.width)
		src := b.v[l*b.rs+(j+p)*b.cs:]
		if b.cs == 1 {
			packRowsInto(t.level, panel, src, kb, b.rs, width)
		} else {
			packTransposed(panel, src, b.cs, t.width, width, kb)
		}
	}
}

// packTransposed writes panel[l·stride + i] = src[i·rs + l] for i < width, and pads with zeros.
func packTransposed(panel, src []float32, rs, stride, width, kb int) {
	blocks := kb / 8
	i := 0
	for ; i+8 <= width && blocks > 0; i += 8 {
		transpose8(&panel[i], &src[i*rs], blocks, 4*stride, 4*rs)
	}
	done := i // number of columns whose first 8·blocks rows are already packed
	for i := range width {
		from := 0
		if i < done {
			from = 8 * blocks
		}
		for l := from; l < kb; l++ {
			panel[l*stride+i] = src[i*rs+l]
		}
	}
	for l := range kb {
		clear(panel[l*stride+width : (l+1)*stride])
	}
}
