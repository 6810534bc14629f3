//go:build !noasm

package kernel

import "math"

// Large products are computed in tiles of C, as given by the level's tiling. The rows of A for a tile are packed in the
// order in which they are read: for each l, one value per row of a full tile. Without packing, rows that are a power of
// two apart would map to the same set of the L1 cache.
const (
	// blockValues is the size of a block of B, in values, that stays in the L2 cache while the tiles pass over it.
	blockValues = 1 << 16
	// tileSlack is the maximum number of values that packing writes past the end of a tile.
	tileSlack = 15 * 12
)

// tileMasks[16-n:] selects the first n of 16 lanes.
var tileMasks = [32]int32{-1, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1}

// tileOptions controls the start and end of the sums in a row of tiles. If start is not nil, sums begin with its values
// instead of those of C. If relu is true, the result is max(0, sum). If y is not nil, the result is 0 wherever y ≤ 0.
type tileOptions struct {
	start, y []float32
	relu     bool
}

// cacheBlockDepth divides k into equal parts and returns their size, so that a block of B with that many rows and n columns
// stays in the cache.
func cacheBlockDepth(n, k int) int {
	most := min(max(blockValues/n, 64), maxDepth)
	parts := max(1, (k+most-1)/most)
	return ((k+parts-1)/parts + 3) &^ 3
}

// readsAWithoutPacking reports whether a product with n columns reads the rows of A, which are rs values apart, without packing
// them. Packing pays off only if a tile's rows map to the same L1 cache sets, or at AVX-512 if there are many columns.
func (t tiling) readsAWithoutPacking(rs, n int) bool {
	return rs%512 != 0 && (t.level == AVX2 || n <= 8*t.width)
}

// multiplyTileRow adds A·B to the first n columns of the rows of c, which are ldc values apart. A is a packed tile if ras is
// 0, and otherwise has rows that are ras values apart. The panels of B are step values apart.
func (t tiling) multiplyTileRow(c, a, b []float32, rows, n, k, ras, ldc, step int, end tileOptions) {
	var start, y *float32
	if end.start != nil {
		start = &end.start[0]
	}
	if end.y != nil {
		y = &end.y[0]
	}
	relu := 0
	if end.relu {
		relu = 1
	}
	panels, last := (n+t.width-1)/t.width, n%t.width
	if t.level == AVX512 {
		mask, how := uint32(1)<<last-1, uint32(relu)
		if last == 0 {
			mask = math.MaxUint32
		}
		if t.flush {
			how |= 1 << 16
		}
		if ras > 0 {
			kernel := [...]func(c, a, b *float32, k, ras, ldc, panels, step int, start, y *float32, mask, how uint32){
				rows512x1, rows512x2, rows512x3, rows512x4, rows512x5, rows512x6,
				rows512x7, rows512x8, rows512x9, rows512x10, rows512x11, rows512x12,
			}[rows-1]
			kernel(&c[0], &a[0], &b[0], k, 4*ras, 4*ldc, panels, 4*step, start, y, mask, how)
			return
		}
		kernel := [...]func(c, a, b *float32, k, ldc, panels, step int, start, y *float32, mask, how uint32){
			tiles512x1, tiles512x2, tiles512x3, tiles512x4, tiles512x5, tiles512x6,
			tiles512x7, tiles512x8, tiles512x9, tiles512x10, tiles512x11, tiles512x12,
		}[rows-1]
		kernel(&c[0], &a[0], &b[0], k, 4*ldc, panels, 4*step, start, y, mask, how)
		return
	}
	var mask *int32
	if last > 0 {
		mask = &tileMasks[t.width-last]
	}
	if ras > 0 {
		kernel := [...]func(c, a, b *float32, k, ras, ldc, panels, step int, mask *int32, start, y *float32, relu int){
			rows256x1, rows256x2, rows256x3, rows256x4, rows256x5, rows256x6,
		}[rows-1]
		kernel(&c[0], &a[0], &b[0], k, 4*ras, 4*ldc, panels, 4*step, mask, start, y, relu)
		return
	}
	kernel := [...]func(c, a, b *float32, k, ldc, panels, step int, mask *int32, start, y *float32, relu int){
		tiles256x1, tiles256x2, tiles256x3, tiles256x4, tiles256x5, tiles256x6,
	}[rows-1]
	kernel(&c[0], &a[0], &b[0], k, 4*ldc, panels, 4*step, mask, start, y, relu)
}

// multiplyColumnMajorTileRow runs the micro-kernels for one row of tiles, where A is column-major and B is not packed. At AVX2, the
// number of columns must be a multiple of the tile width.
func (t tiling) multiplyColumnMajorTileRow(c, a, b []float32, s tile) {
	panels := (s.n + t.width - 1) / t.width
	if t.level == AVX2 {
		kernel := [...]func(c, a, b *float32, k, cas, ldb, ldc, panels, step int, mask *int32, start, y *float32, relu int){
			columns256x1, columns256x2, columns256x3, columns256x4, columns256x5, columns256x6,
		}[s.rows-1]
		kernel(&c[0], &a[0], &b[0], s.k, 4*s.cas, 4*s.ldb, 4*s.ldc, panels, 4*t.width, nil, nil, nil, 0)
		return
	}
	mask := uint32(math.MaxUint32)
	if last := s.n % t.width; last > 0 {
		mask = 1<<last - 1
	}
	kernel := [...]func(c, a, b *float32, k, cas, ldb, ldc, panels, step int, start, y *float32, mask, how uint32){
		columns512x1, columns512x2, columns512x3, columns512x4, columns512x5, columns512x6,
		columns512x7, columns512x8, columns512x9, columns512x10, columns512x11, columns512x12,
	}[s.rows-1]
	kernel(&c[0], &a[0], &b[0], s.k, 4*s.cas, 4*s.ldb, 4*s.ldc, panels, 4*t.width, nil, nil, mask, 0)
}

// packTile packs kb values from each of the given rows of A, which are rs values apart.
func (t tiling) packTile(tile, src []float32, rs, rows, kb int) {
	if t.level == AVX512 {
		interleave512(&tile[0], &src[0], kb, 4*rs, rows)
		return
	}
	blocks := kb / 8
	if blocks > 0 {
		interleave256(&tile[0], &src[0], blocks, 4*rs, rows)
	}
	for i := range rows {
		for l := 8 * blocks; l < kb; l++ {
			tile[l*t.rows+i] = src[i*rs+l]
		}
	}
}

// packTileT packs a tile from Aᵀ. It takes the first rows values from each of kb source rows, which are rs values
// apart.
func (t tiling) packTileT(tile, src []float32, rs, rows, kb int) {
	if t.level == AVX512 {
		pack512(&tile[0], &src[0], kb, 4*t.rows, 4*rs, 1<<rows-1, 0)
		return
	}
	at := 0
	if kb > 1 && rs >= 8 {
		// Eight values are copied for each l. The copy for the next l overwrites the last two.
		at = kb - 1
		pack256(&tile[0], &src[0], at, 4*t.rows, 4*rs)
	}
	for ; at < kb; at++ {
		copy(tile[at*t.rows:], src[at*rs:][:rows])
	}
}

// multiplyPacked implements multiply for products that are large enough for packing to pay off.
func (g *Gemm) multiplyPacked(c []float32, a, b matrix, m, n, k int) {
	t := g.level.tiling()
	// group is the number of rows of C whose tiles of Aᵀ are packed together, because those tiles share cache lines.
	group := 8 * t.rows
	for j := 0; j < n; j += breadth {
		nb := min(n-j, breadth)
		step := max(cacheBlockDepth(nb, k), 256) // smaller steps would read and write C too often
		for l := 0; l < k; l += step {
			kb := min(k-l, step)
			g.packB(b, l, j, kb, nb)
			g.a = grow(g.a, group*kb+tileSlack)
			for from := 0; from < m; from += group {
				count := min(group, m-from)
				if a.cs == 1 && t.readsAWithoutPacking(a.rs, nb) {
					t.forEachRowTile(count, func(i, rows int) {
						t.multiplyTileRow(c[(from+i)*n+j:], a.v[(from+i)*a.rs+l:], g.b, rows, nb, kb, a.rs, n, t.width*kb, tileOptions{})
					})
					continue
				}
				at := g.a
				t.forEachRowTile(count, func(i, rows int) {
					src := a.v[(from+i)*a.rs+l*a.cs:]
					if a.cs == 1 {
						t.packTile(at, src, a.rs, rows, kb)
					} else {
						t.packTileT(at, src, a.cs, rows, kb)
					}
					at = at[kb*t.rows:]
				})
				at = g.a
				t.forEachRowTile(count, func(i, rows int) {
					t.multiplyTileRow(c[(from+i)*n+j:], at, g.b, rows, nb, kb, 0, n, t.width*kb, tileOptions{})
					at = at[kb*t.rows:]
				})
			}
		}
	}
}

// zeroBiasVector returns a slice of at least n zeros.
func (g *Gemm) zeroBiasVector(n int) []float32 {
	for len(g.zeros) < n {
		g.zeros = append(g.zeros, 0)
	}
	return g.zeros
}

// multiplyPanels implements Gemm.multiplyWithBiasAndReLU for the vector levels.
func (g *Gemm) multiplyPanels(c, a []float32, b *Panels, m int, bias []float32, relu bool, y []float32) {
	if b.paired {
		g.multiplyBF16(c, a, b, m, bias, relu, y)
		return
	}
	n, k := b.n, b.units
	if b.precision == BFloat16 {
		g.half = grow(g.half, m*k)
		for i := range m {
			swapVectors(g.half[i*k:(i+1)*k], a[i*b.k:(i+1)*b.k])
		}
		a = g.half
	}
	if bias == nil {
		bias = g.zeroBiasVector(n)
	}
	if k == 0 {
		for i := range m {
			copy(c[i*n:(i+1)*n], bias)
		}
		g.level.applyReLUAndMask(c, relu, y)
		return
	}
	t := b.tiling()
	step := cacheBlockDepth(n, k)
	g.a = grow(g.a, step*t.rows+tileSlack)
	for l := 0; l < k; l += step {
		kb := min(k-l, step)
		t.forEachRowTile(m, func(i, rows int) {
			var end tileOptions
			if l == 0 {
				end.start = bias
			}
			if l+kb == k {
				end.relu = relu
				if y != nil {
					end.y = y[i*n:]
				}
			}
			if t.readsAWithoutPacking(k, n) {
				t.multiplyTileRow(c[i*n:], a[i*k+l:], b.v[l*t.width:], rows, n, kb, k, n, t.width*k, end)
				return
			}
			t.packTile(g.a, a[i*k+l:], k, rows, kb)
			t.multiplyTileRow(c[i*n:], g.a, b.v[l*t.width:], rows, n, kb, 0, n, t.width*k, end)
		})
	}
}

// transposedPanels implements WeightGrad for the vector levels.
func (g *Gemm) transposedPanels(c, a []float32, b *Panels, m, from, to int) {
	if b.paired {
		g.multiplyTransposedBF16(c, a, b, m, from, to)
		return
	}
	t := b.tiling()
	n, k := b.n, b.units
	step := cacheBlockDepth(n, k)
	g.a = grow(g.a, (to-from+t.rows)*step+tileSlack)
	for l := 0; l < k; l += step {
		kb := min(k-l, step)
		// Tiles share the cache lines of A, so all are packed before B passes through the cache.
		at := g.a
		t.forEachRowTile(to-from, func(i, rows int) {
			if b.precision == BFloat16 {
				t.packBF16TileT(at, a, m, from+i, rows, l, kb, b.k)
			} else {
				t.packTileT(at, a[l*m+from+i:], m, rows, kb)
			}
			at = at[kb*t.rows:]
		})
		at = g.a
		t.forEachRowTile(to-from, func(i, rows int) {
			t.multiplyTileRow(c[(from+i)*n:], at, b.v[l*t.width:], rows, n, kb, 0, n, t.width*k, tileOptions{})
			at = at[kb*t.rows:]
		})
	}
}

// packBF16TileT is the bfloat16 form of packTileT. It packs kb rows of A [k × m] from row l on, starting at column i.
func (t tiling) packBF16TileT(tile, a []float32, m, i, rows, l, kb, k int) {
	whole := 0 // number of rows that the vector code handles
	if l&1 == 0 && m >= 8 {
		// As in packTileT, each copy overwrites the excess values of the previous one, and nothing outside the tile or
		// A is accessed. In a tile of more than eight rows, the higher rows are therefore copied first.
		if pairs := min(kb, k-l)/2 - 1; pairs > 0 {
			whole = 2 * pairs
			for r := (rows - 1) &^ 7; r >= 0; r -= 8 {
				swapRows256(&tile[r], &a[l*m+i+r], pairs, 4*t.rows, 4*m)
			}
		}
	}
	for u := whole; u < kb; u++ {
		d := tile[u*t.rows:][:rows]
		clear(d)
		if r := (l + u) ^ 1; r < k {
			for c, v := range a[r*m+i:][:rows] {
				d[c] = toBFloat16(v)
			}
		}
	}
}
