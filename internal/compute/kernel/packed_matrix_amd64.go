//go:build !noasm

package kernel

import "golang.org/x/sys/cpu"

func hasPairs() bool { return cpu.X86.HasAVX512BF16 && cpu.X86.HasAVX512BW }

// maxDepth is the maximum number of rows of B, and thus of columns of A, that one pass processes. It keeps a tile of A
// in the L1 cache.
const maxDepth = 512

func (p *Panels) putPanels(at int, rows []float32, count int) {
	w := p.level.panelWidth()
	unit, units := at, count
	switch {
	case p.paired:
		unit, units = at/2, count/2
	case p.precision == BFloat16:
		p.putPanelsEmulatedBF16(at, rows, count)
		return
	}
	for j := 0; j < p.n; j += w {
		panel := p.v[j*p.units+unit*w : (j+w)*p.units]
		width := min(p.n-j, w)
		if p.paired {
			packBF16PairPanel(panel, rows[j:], units, count, p.n, width)
			continue
		}
		packRowsInto(p.level, panel, rows[j:], units, p.n, width)
	}
}

// putPanelsEmulatedBF16 implements putPanels for bfloat16 on processors without bfloat16 instructions.
func (p *Panels) putPanelsEmulatedBF16(at int, rows []float32, count int) {
	w := p.level.panelWidth()
	for j := 0; j < p.n; j += w {
		panel := p.v[j*p.units+at*w : (j+w)*p.units]
		width := min(p.n-j, w)
		whole := 0 // number of rows that the vector code handles
		if width == w && count > 1 {
			whole = count &^ 1
			for i := 0; i < w; i += 8 {
				swapRows256(&panel[i], &rows[j+i], count/2, 4*w, 4*p.n)
			}
		}
		for l := whole; l < (count+1)&^1; l++ {
			d := panel[(l^1)*w:][:w]
			clear(d)
			if l < count {
				for i, v := range rows[l*p.n+j:][:width] {
					d[i] = toBFloat16(v)
				}
			}
		}
	}
}

// swapVectors is the vectorized form of swapPairs.
func swapVectors(dst, src []float32) {
	whole := len(src) &^ 7
	if whole > 0 {
		swapHalves256(&dst[0], &src[0], whole/8)
	}
	swapPairs(dst[whole:], src[whole:])
}

// packRowsInto copies count rows of width values, rs apart, into a panel, and pads each row with zeros.
func packRowsInto(level Level, panel, src []float32, count, rs, width int) {
	w := level.panelWidth()
	if level == AVX512 {
		pack512(&panel[0], &src[0], count, 4*w, 4*rs, 1<<min(width, 16)-1, 1<<max(width-16, 0)-1)
		if width <= 16 { // for rows this narrow, pack512 writes only the first of each row's two vectors
			for r := range count {
				clear(panel[r*w+16 : (r+1)*w])
			}
		}
		return
	}
	if width == w && rs >= 8 && count > 0 {
		pack256(&panel[0], &src[0], count, 4*w, 4*rs)
		pack256(&panel[8], &src[8], count, 4*w, 4*rs)
		return
	}
	for r := range count {
		clear(panel[r*w+copy(panel[r*w:(r+1)*w], src[r*rs:][:width]) : (r+1)*w])
	}
}

// packBF16PairPanel interleaves each two of count rows into bfloat16 pairs. An odd last row is paired with zeros.
func packBF16PairPanel(panel, src []float32, pairs, count, rs, width int) {
	const w = 32
	m0, m1 := uint32(1<<min(width, 16)-1), uint32(1<<max(width-16, 0)-1)
	if pairs > 0 {
		pairRows512(&panel[0], &src[0], pairs, 4*w, 4*rs, m0, m1)
	}
	if count&1 != 0 {
		var two [2 * w]float32
		copy(two[:], src[2*pairs*rs:][:width])
		pairRows512(&panel[pairs*w], &two[0], 1, 4*w, 4*w, m0, m1)
	}
	if width <= 16 {
		for r := range pairs + count&1 {
			clear(panel[r*w+16 : (r+1)*w])
		}
	}
}

func (p *Panels) turnPanels(b []float32) {
	w := p.level.panelWidth()
	for j := 0; j < p.n; j += w {
		panel := p.v[j*p.units : (j+w)*p.units]
		width := min(p.n-j, w)
		src, rs := b[j*p.k:], p.k
		if p.precision == BFloat16 {
			p.row = grow(p.row, w*p.units)
			for i := range width {
				from, to := src[i*p.k:(i+1)*p.k], p.row[i*p.units:(i+1)*p.units]
				if p.paired {
					halve512(&to[0], &from[0], p.k)
				} else {
					swapVectors(to, from)
				}
			}
			src, rs = p.row, p.units
		}
		packTransposed(panel, src, rs, w, width, p.units)
	}
}

// tiling returns the tile shape and micro-kernel options for matrix products whose right operand is p.
func (p *Panels) tiling() tiling {
	t := p.level.tiling()
	t.half, t.flush = p.paired, t.level == AVX512 && p.precision == BFloat16 && !p.paired
	return t
}

// runMicroKernelsPacked runs the micro-kernels for one row of tiles. The right operand is the packed matrix b, from its row l on.
func (t tiling) runMicroKernelsPacked(c, a []float32, b *Panels, l int, s tile) {
	s.ldb, s.step = t.width, b.units
	t.runMicroKernels(c, a, b.v[l*t.width:], s)
}

func (g *Gemm) columnsTN(c []float32, ldc int, a, b []float32, m, n, k int) {
	t := g.level.tiling()
	run := t.runMicroKernels // at AVX2, tiling.runMicroKernels itself decides whether to use the column kernels
	if t.level == AVX512 {
		run = t.multiplyColumnMajorTileRow
	}
	t.forEachRowTile(m, func(i, rows int) {
		run(c[i*ldc:], a[i:], b, tile{rows: rows, n: n, k: k, ldc: ldc, ras: 1, cas: m, ldb: n, step: 1})
	})
}

func (g *Gemm) partNN(c []float32, ldc int, a []float32, b *Panels, m int, part Part, start []float32) {
	t, k, n, step := g.level.tiling(), part.Rows, part.Columns, g.level.panelWidth()*b.units
	if start == nil {
		start = g.zeroBiasVector(n)
	}
	v := b.v[part.Column*b.units+part.Row*t.width:]
	if m < t.rows || n%t.width != 0 {
		t.forEachRowTile(m, func(i, rows int) {
			t.multiplyTileRow(c[i*ldc:], a[i*k:], v, rows, n, k, k, ldc, step, tileOptions{start: start})
		})
		return
	}
	strip := strip256
	if t.level == AVX512 {
		strip = strip512
	}
	strip(&c[0], &a[0], &v[0], m, k, 4*k, 4*ldc, n/t.width, 4*step, &start[0])
}
