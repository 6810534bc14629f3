package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// A micro-kernel adds the product of mr rows of A and k rows of B to an mr × n tile of C, where n is nv vectors wide.
// It reads the tile, adds a[i,l]·b[l,j] by fused multiply-adds in ascending order of l, and writes the tile back. Each
// element therefore has the same bits in any tile. Strides are in bytes: element (i,l) of A is at i·ras + l·cas. The
// last vector of each row of B and C is masked.

// rows addresses rows with a common stride, using one pointer register per three rows.
type rows struct {
	at     []Register
	stride Register
}

func newRows(p, stride Register, n int) rows {
	r := rows{stride: stride, at: []Register{p}}
	for i := 3; i < n; i += 3 {
		next := GP64()
		LEAQ(Mem{Base: r.at[len(r.at)-1], Index: stride, Scale: 2}, next)
		ADDQ(stride, next)
		r.at = append(r.at, next)
	}
	return r
}

func (r rows) row(i int) Mem {
	m := Mem{Base: r.at[i/3]}
	if i%3 > 0 {
		m.Index, m.Scale = r.stride, uint8(i%3)
	}
	return m
}

func (r rows) advance(by Register) {
	for _, p := range r.at {
		ADDQ(by, p)
	}
}

// emitGemm512 emits an AVX-512 micro-kernel. If half is true, the values of A and B are pairs of bfloat16 (bfloat16.go), and
// k counts pairs.
func emitGemm512(mr, nv int, half bool) {
	name, of := fmt.Sprintf("gemm512x%dx%d", mr, nv), ""
	madd := func(x, y, acc VecVirtual) { VFMADD231PS(x, y, acc) }
	if half {
		name, of, madd = name+"h", " Each element of A and B is a pair of bfloat16 values.", dotPairs
	}
	TEXT(name, NOSPLIT, "func(c, a, b *float32, k, ldc, ras, cas, ldb int, mask uint32)")
	Pragma("noescape")
	Doc(fmt.Sprintf("%s adds the matrix product A·B to a %d×%d tile of C.%s", name, mr, 16*nv, of))
	c := Load(Param("c"), GP64())
	a := Load(Param("a"), GP64())
	b := Load(Param("b"), GP64())
	k := Load(Param("k"), GP64())
	ldc := Load(Param("ldc"), GP64())
	ras := Load(Param("ras"), GP64())
	cas := Load(Param("cas"), GP64())
	ldb := Load(Param("ldb"), GP64())
	bits := Load(Param("mask"), GP32())
	mask := K()
	KMOVW(bits, mask)

	acc := make([]VecVirtual, mr*nv)
	at := GP64()
	MOVQ(c, at)
	for i := range mr {
		for v := range nv {
			z := ZMM()
			acc[i*nv+v] = z
			if v == nv-1 {
				VMOVUPS_Z(Mem{Base: at, Disp: 64 * v}, mask, z)
			} else {
				VMOVUPS(Mem{Base: at, Disp: 64 * v}, z)
			}
		}
		if i < mr-1 {
			ADDQ(ldc, at)
		}
	}
	ar := newRows(a, ras, mr)
	loop := "loop" + name
	Label(loop)
	load := func(v int) VecVirtual {
		col := ZMM()
		if v == nv-1 {
			VMOVUPS_Z(Mem{Base: b, Disp: 64 * v}, mask, col)
		} else {
			VMOVUPS(Mem{Base: b, Disp: 64 * v}, col)
		}
		return col
	}
	broadcast := func(i int) VecVirtual {
		t := ZMM()
		VBROADCASTSS(ar.row(i), t)
		return t
	}
	if mr <= nv { // of the two operands, keep in registers the one that needs fewer vectors
		t := make([]VecVirtual, mr)
		for i := range t {
			t[i] = broadcast(i)
		}
		for v := range nv {
			col := load(v)
			for i := range t {
				madd(col, t[i], acc[i*nv+v])
			}
		}
	} else {
		col := make([]VecVirtual, nv)
		for v := range col {
			col[v] = load(v)
		}
		for i := range mr {
			if nv == 1 && !half {
				VFMADD231PS_BCST(ar.row(i), col[0], acc[i])
				continue
			}
			t := broadcast(i)
			for v := range col {
				madd(col[v], t, acc[i*nv+v])
			}
		}
	}
	ADDQ(ldb, b)
	ar.advance(cas)
	DECQ(k)
	JNZ(LabelRef(loop))
	for i := range mr {
		for v := range nv {
			if v == nv-1 {
				VMOVUPS(acc[i*nv+v], mask, Mem{Base: c, Disp: 64 * v})
			} else {
				VMOVUPS(acc[i*nv+v], Mem{Base: c, Disp: 64 * v})
			}
		}
		if i < mr-1 {
			ADDQ(ldc, c)
		}
	}
	VZEROUPPER()
	RET()
}

func emitGemm256(mr, nv int, masked bool) {
	suffix := ""
	if masked {
		suffix = "m"
	}
	name := fmt.Sprintf("gemm256x%dx%d%s", mr, nv, suffix)
	TEXT(name, NOSPLIT, "func(c, a, b *float32, k, ldc, ras, cas, ldb int, mask *int32)")
	Pragma("noescape")
	Doc(fmt.Sprintf("%s adds the matrix product A·B to a %d×%d tile of C.", name, mr, 8*nv))
	c := Load(Param("c"), GP64())
	a := Load(Param("a"), GP64())
	b := Load(Param("b"), GP64())
	k := Load(Param("k"), GP64())
	ldc := Load(Param("ldc"), GP64())
	ras := Load(Param("ras"), GP64())
	cas := Load(Param("cas"), GP64())
	ldb := Load(Param("ldb"), GP64())
	maskAt := Load(Param("mask"), GP64())

	var mask VecVirtual
	read := func(from Mem, v int, to VecVirtual) {
		if masked && v == nv-1 {
			mask = YMM()
			VMOVDQU(Mem{Base: maskAt}, mask)
			VMASKMOVPS(from, mask, to)
		} else {
			VMOVUPS(from, to)
		}
	}
	acc := make([]VecVirtual, mr*nv)
	at := GP64()
	MOVQ(c, at)
	for i := range mr {
		for v := range nv {
			acc[i*nv+v] = YMM()
			read(Mem{Base: at, Disp: 32 * v}, v, acc[i*nv+v])
		}
		if i < mr-1 {
			ADDQ(ldc, at)
		}
	}
	ar := newRows(a, ras, mr)
	loop := "loop" + name
	Label(loop)
	col := make([]VecVirtual, nv)
	for v := range col {
		col[v] = YMM()
		read(Mem{Base: b, Disp: 32 * v}, v, col[v])
	}
	ADDQ(ldb, b)
	for i := range mr {
		t := YMM()
		VBROADCASTSS(ar.row(i), t)
		for v := range col {
			VFMADD231PS(col[v], t, acc[i*nv+v])
		}
	}
	ar.advance(cas)
	DECQ(k)
	JNZ(LabelRef(loop))
	for i := range mr {
		for v := range nv {
			to := Mem{Base: c, Disp: 32 * v}
			if masked && v == nv-1 {
				mask = YMM()
				VMOVDQU(Mem{Base: maskAt}, mask)
				VMASKMOVPS(acc[i*nv+v], mask, to)
			} else {
				VMOVUPS(acc[i*nv+v], to)
			}
		}
		if i < mr-1 {
			ADDQ(ldc, c)
		}
	}
	VZEROUPPER()
	RET()
}

// emitPackPanel512 emits a function that copies rows of up to 32 values into a panel, padded with zeros.
func emitPackPanel512() {
	TEXT("pack512", NOSPLIT, "func(dst, src *float32, rows, dstStride, srcStride int, mask0, mask1 uint32)")
	Pragma("noescape")
	Doc("pack512 copies rows of up to 32 values from src to dst. The masks select the columns, and the others become zero.",
		"If mask1 is 0, only 16 columns are written. Strides are in bytes.")
	dst := Load(Param("dst"), GP64())
	src := Load(Param("src"), GP64())
	n := Load(Param("rows"), GP64())
	ds := Load(Param("dstStride"), GP64())
	ss := Load(Param("srcStride"), GP64())
	k0, k1 := K(), K()
	m0 := Load(Param("mask0"), GP32())
	m1 := Load(Param("mask1"), GP32())
	KMOVW(m0, k0)
	KMOVW(m1, k1)
	TESTL(m1, m1)
	JZ(LabelRef("narrow"))
	Label("wide")
	x, y := ZMM(), ZMM()
	VMOVUPS_Z(Mem{Base: src}, k0, x)
	VMOVUPS_Z(Mem{Base: src, Disp: 64}, k1, y)
	VMOVUPS(x, Mem{Base: dst})
	VMOVUPS(y, Mem{Base: dst, Disp: 64})
	ADDQ(ss, src)
	ADDQ(ds, dst)
	DECQ(n)
	JNZ(LabelRef("wide"))
	VZEROUPPER()
	RET()
	Label("narrow")
	x = ZMM()
	VMOVUPS_Z(Mem{Base: src}, k0, x)
	VMOVUPS(x, Mem{Base: dst})
	ADDQ(ss, src)
	ADDQ(ds, dst)
	DECQ(n)
	JNZ(LabelRef("narrow"))
	VZEROUPPER()
	RET()
}

// emitPackPanel256 emits a function that copies rows of 8 values.
func emitPackPanel256() {
	TEXT("pack256", NOSPLIT, "func(dst, src *float32, rows, dstStride, srcStride int)")
	Pragma("noescape")
	Doc("pack256 copies rows of 8 values from src to dst. Strides are in bytes.")
	dst := Load(Param("dst"), GP64())
	src := Load(Param("src"), GP64())
	n := Load(Param("rows"), GP64())
	ds := Load(Param("dstStride"), GP64())
	ss := Load(Param("srcStride"), GP64())
	Label("row")
	x := YMM()
	VMOVUPS(Mem{Base: src}, x)
	VMOVUPS(x, Mem{Base: dst})
	ADDQ(ss, src)
	ADDQ(ds, dst)
	DECQ(n)
	JNZ(LabelRef("row"))
	VZEROUPPER()
	RET()
}

// emitTranspose8 emits a function that transposes 8 rows of 8·blocks values into 8·blocks rows of 8.
func emitTranspose8() {
	TEXT("transpose8", NOSPLIT, "func(dst, src *float32, blocks, dstStride, srcStride int)")
	Pragma("noescape")
	Doc("transpose8 writes dst[l][i] = src[i][l] for 8 rows i and 8·blocks columns l. Strides are in bytes.")
	dst := Load(Param("dst"), GP64())
	src := Load(Param("src"), GP64())
	n := Load(Param("blocks"), GP64())
	ds := Load(Param("dstStride"), GP64())
	ss := Load(Param("srcStride"), GP64())
	in := newRows(src, ss, 8)
	step := GP64()
	MOVQ(U32(32), step)
	Label("block")
	for l := 0; l < 8; l += 4 {
		for _, row := range transpose8x4(in, l) {
			VMOVUPS(row, Mem{Base: dst})
			ADDQ(ds, dst)
		}
	}
	in.advance(step)
	DECQ(n)
	JNZ(LabelRef("block"))
	VZEROUPPER()
	RET()
}

// transpose8x4 loads values l to l+3 of 8 rows and returns them transposed, as four columns. It loads rows directly into
// vector halves, because only one execution port can shuffle.
func transpose8x4(in rows, l int) (columns [4]VecVirtual) {
	var r [4]VecVirtual // r[i] holds rows i and i+4
	for i := range r {
		low := XMM()
		r[i] = YMM()
		VMOVUPS(in.row(i).Offset(4*l), low)
		VINSERTF128(U8(1), in.row(i+4).Offset(4*l), low.AsY(), r[i])
	}
	pair := func(how func(...Op), x, y VecVirtual) VecVirtual {
		to := YMM()
		how(y, x, to)
		return to
	}
	for i, how := range []func(...Op){VUNPCKLPS, VUNPCKHPS} {
		upper, lower := pair(how, r[0], r[1]), pair(how, r[2], r[3])
		columns[2*i], columns[2*i+1] = pair(VUNPCKLPD, upper, lower), pair(VUNPCKHPD, upper, lower)
	}
	return columns
}

// emitTransposedDot256 is the form of emitTransposedDot512 for vectors of 8 values. It processes two independent 8 × 8 blocks at a time.
func emitTransposedDot256() {
	TEXT("turnedDot256", NOSPLIT, "func(c, a, b *float32, blocks, ldb int)")
	Pragma("noescape")
	Doc("turnedDot256 adds the dot product of a and row j of b to c[j], for 16 rows of 8·blocks values each.",
		"ldb is the row stride of b, in bytes.")
	c := Load(Param("c"), GP64())
	a := Load(Param("a"), GP64())
	b := Load(Param("b"), GP64())
	n := Load(Param("blocks"), GP64())
	ldb := Load(Param("ldb"), GP64())
	lower := GP64()
	LEAQ(Mem{Base: b, Index: ldb, Scale: 8}, lower)
	in := []rows{newRows(b, ldb, 8), newRows(lower, ldb, 8)}
	acc := []VecVirtual{YMM(), YMM()}
	for i := range acc {
		VMOVUPS(Mem{Base: c, Disp: 32 * i}, acc[i])
	}
	step := GP64()
	MOVQ(U32(32), step)
	Label("block")
	for l := 0; l < 8; l += 4 {
		for i, sum := range acc { // alternate between the sums to hide the latency of addition
			for at, column := range transpose8x4(in[i], l) {
				x := YMM()
				VBROADCASTSS(Mem{Base: a, Disp: 4 * (l + at)}, x)
				VFMADD231PS(column, x, sum)
			}
		}
	}
	for _, of := range in {
		of.advance(step)
	}
	ADDQ(step, a)
	DECQ(n)
	JNZ(LabelRef("block"))
	for i := range acc {
		VMOVUPS(acc[i], Mem{Base: c, Disp: 32 * i})
	}
	VZEROUPPER()
	RET()
}

// emitTransposedDot512 emits a function that adds to c the dot products of a with 16·blocks rows of b. It sums in ascending order
// of l, like the micro-kernels, by transposing 16 × 16 blocks in registers.
func emitTransposedDot512(blocks int) {
	name := fmt.Sprintf("turnedDot512x%d", 16*blocks)
	TEXT(name, NOSPLIT, "func(c, a, b *float32, blocks, ldb int)")
	Pragma("noescape")
	Doc(fmt.Sprintf("%s adds the dot product of a and row j of b to c[j], for %d rows of 16·blocks values each.", name, 16*blocks),
		"ldb is the row stride of b, in bytes.")
	c := Load(Param("c"), GP64())
	a := Load(Param("a"), GP64())
	b := Load(Param("b"), GP64())
	n := Load(Param("blocks"), GP64())
	ldb := Load(Param("ldb"), GP64())
	in := newRows(b, ldb, 16*blocks)
	acc := make([]VecVirtual, blocks)
	for i := range acc {
		acc[i] = ZMM()
		VMOVUPS(Mem{Base: c, Disp: 64 * i}, acc[i])
	}
	step := GP64()
	MOVQ(U32(64), step)
	Label("block")
	for l := 0; l < 16; l += 8 {
		for i, sum := range acc { // alternate between the sums to hide the latency of addition
			for at, column := range transposeHalfBlock(in, 16*i, l) {
				VFMADD231PS_BCST(Mem{Base: a, Disp: 4 * (l + at)}, column, sum)
			}
		}
	}
	in.advance(step)
	ADDQ(step, a)
	DECQ(n)
	JNZ(LabelRef("block"))
	c = Load(Param("c"), GP64())
	for i, sum := range acc {
		VMOVUPS(sum, Mem{Base: c, Disp: 64 * i})
	}
	VZEROUPPER()
	RET()
}

// transposeHalfBlock loads values l to l+7 of 16 rows, starting at row first, and returns them transposed, as eight columns. It
// loads rows directly into vector halves, because only one execution port can shuffle.
func transposeHalfBlock(in rows, first, l int) (columns [8]VecVirtual) {
	r := make([]VecVirtual, 8) // r[i] holds rows i and i+4 if i < 4, and rows i+4 and i+8 otherwise
	for i := range r {
		row := first + i + i&4
		low := YMM()
		r[i] = ZMM()
		VMOVUPS(in.row(row).Offset(4*l), low)
		VINSERTF64X4(U8(1), in.row(row+4).Offset(4*l), low.AsZ(), r[i])
	}
	pairs := func(lo, hi func(...Op), distance int) {
		for i := range r {
			if i&distance == 0 {
				x, y := ZMM(), ZMM()
				lo(r[i+distance], r[i], x)
				hi(r[i+distance], r[i], y)
				r[i], r[i+distance] = x, y
			}
		}
	}
	pairs(VUNPCKLPS, VUNPCKHPS, 1)
	pairs(VUNPCKLPD, VUNPCKHPD, 2)
	pairs(shuffleQuarters(0x88), shuffleQuarters(0xdd), 4)
	for l := range columns {
		columns[l] = r[l&4|l&1<<1|l>>1&1]
	}
	return columns
}

// shuffleQuarters returns an emitter that shuffles the 128-bit quarters of two vectors according to the immediate how.
func shuffleQuarters(how uint8) func(...Op) {
	return func(ops ...Op) { VSHUFF32X4(append([]Op{U8(how)}, ops...)...) }
}

// transpose16x16 transposes 16 or 12 vectors of 16 values, and returns the columns in order. With 12 vectors, the last four
// values of each column are unspecified.
func transpose16x16(r []VecVirtual) (columns [16]VecVirtual) {
	rows := len(r)
	for i := rows; i < 16; i++ {
		r = append(r, r[i-4])
	}
	pairs := func(lo, hi func(...Op), distance int) {
		next := make([]VecVirtual, 16)
		for i := range r {
			switch {
			case i&distance != 0:
			case i >= rows:
				next[i], next[i+distance] = next[i-4], next[i+distance-4]
			default:
				x, y := ZMM(), ZMM()
				lo(r[i+distance], r[i], x)
				hi(r[i+distance], r[i], y)
				next[i], next[i+distance] = x, y
			}
		}
		copy(r, next)
	}
	// First transpose 4 × 4 blocks within each 128-bit quarter, then transpose the quarters.
	pairs(VUNPCKLPS, VUNPCKHPS, 1)
	pairs(VUNPCKLPD, VUNPCKHPD, 2)
	pairs(shuffleQuarters(0x88), shuffleQuarters(0xdd), 4)
	pairs(shuffleQuarters(0x88), shuffleQuarters(0xdd), 8)
	for l := range columns {
		columns[l] = r[l&12|l&1<<1|l>>1&1] // swap the low two bits of the index
	}
	return columns
}
