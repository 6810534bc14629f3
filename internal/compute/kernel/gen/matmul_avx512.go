package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// tileRows512 is the number of rows in a tile at AVX-512.
const tileRows512 = 12

// operands describes the memory layout of the operands for a row of tiles.
type operands struct {
	name, doc string
	strides   []string // names of the stride parameters
	a         func(a Register, mr int) factor
	ldb       bool // true if the parameter ldb gives B's row stride; otherwise B is packed in panels
}

var operands512 = []operands{
	packedTile("tiles512", tileRows512),
	rowsInPlace("rows512"),
	{
		name: "columns512", doc: "A is stored transposed, with a stride of cas bytes. B is not packed, and its rows are ldb bytes apart.", strides: []string{"cas", "ldb"}, ldb: true,
		a: func(a Register, _ int) factor {
			stride := Load(Param("cas"), GP64())
			return factor{
				at:      func(_, i int) Mem { return Mem{Base: a, Disp: 4 * i} },
				advance: func(int) { ADDQ(stride, a) },
				single:  true,
			}
		},
	},
}

// packedTile returns the layout of a packed tile of A, with the given number of values for each l.
func packedTile(name string, values int) operands {
	return operands{
		name: name, doc: "Both A and B are packed.",
		a: func(a Register, _ int) factor {
			return factor{
				at:      func(l, i int) Mem { return Mem{Base: a, Disp: 4 * (values*l + i)} },
				advance: func(n int) { ADDQ(U32(uint32(4*values*n)), a) },
			}
		},
	}
}

// rowsInPlace returns the layout of unpacked rows of A.
func rowsInPlace(name string) operands {
	return operands{
		name: name, doc: "B is packed. A is not packed, and its rows are ras bytes apart.", strides: []string{"ras"},
		a: func(a Register, mr int) factor {
			r := newRows(a, Load(Param("ras"), GP64()), mr)
			return factor{
				at: func(l, i int) Mem { return r.row(i).Offset(4 * l) },
				advance: func(n int) {
					for _, p := range r.at {
						ADDQ(Imm(uint64(4*n)), p)
					}
				},
			}
		},
	}
}

// parameters returns the stride parameters as part of a signature.
func (o operands) parameters() string {
	list := ""
	for _, s := range o.strides {
		list += s + ", "
	}
	return list
}

// factor addresses a tile's values of A. at returns the address for row i, l steps ahead. If single is true, the loop
// can advance only one step at a time.
type factor struct {
	at      func(l, i int) Mem
	advance func(n int)
	single  bool
}

// vectors loads the vectors of a panel of B, l steps ahead.
type vectors struct {
	load    func(l, v int, col VecVirtual)
	advance func(n int)
}

// emitMatmulTiles512 is the form of emitMatmulTiles256 for vectors of 16 values, and panels two vectors wide.
func emitMatmulTiles512(mr int, of operands) {
	name := fmt.Sprintf("%sx%d", of.name, mr)
	TEXT(name, NOSPLIT, "func(c, a, b *float32, k, "+of.parameters()+"ldc, panels, step int, start, y *float32, mask, how uint32)")
	Pragma("noescape")
	Doc(fmt.Sprintf("%s adds A·B to a row of %d×32 tiles of C, one tile per panel of B. Panels are step bytes apart.", name, mr),
		of.doc,
		"If start is not nil, it replaces the initial values of each row of C.",
		"If bit 0 of how is set, negative results become 0. If y is not nil, results become 0 where y ≤ 0.",
		"If bit 16 of how is set, denormal values are treated as 0. mask selects the columns of the last panel.")
	restore := flushDenormals(name)
	c := Load(Param("c"), GP64())
	b := Load(Param("b"), GP64())
	ldc := Load(Param("ldc"), GP64())
	panels := Load(Param("panels"), GP64())
	start := Load(Param("start"), GP64())
	y := Load(Param("y"), GP64())

	const nv = 2
	acc := make([]VecVirtual, mr*nv)
	for i := range acc {
		acc[i] = ZMM()
	}
	mask := []Register{K(), K()}
	all := GP32()
	MOVL(U32(1<<16-1), all)
	for _, m := range mask {
		KMOVW(all, m)
	}
	// each calls do for every vector of C's tile, or of a matrix with the same layout.
	each := func(base Register, do func(at Mem, v int, sum VecVirtual)) {
		at := GP64()
		MOVQ(base, at)
		for i := range mr {
			for v := range nv {
				do(Mem{Base: at, Disp: 64 * v}, v, acc[i*nv+v])
			}
			if i < mr-1 {
				ADDQ(ldc, at)
			}
		}
	}

	Label("panel")
	CMPQ(panels, Imm(1))
	JNE(LabelRef("masked"))
	bits := GP32()
	Load(Param("mask"), bits)
	KMOVW(bits, mask[0])
	SHRL(Imm(16), bits)
	KMOVW(bits, mask[1])
	Label("masked")
	TESTQ(start, start)
	JZ(LabelRef("more"))
	for v := range nv {
		VMOVUPS_Z(Mem{Base: start, Disp: 64 * v}, mask[v], acc[v])
	}
	for i := nv; i < len(acc); i++ {
		VMOVAPS(acc[i%nv], acc[i])
	}
	ADDQ(U32(128), start)
	JMP(LabelRef("begin"))
	Label("more")
	each(c, func(at Mem, v int, sum VecVirtual) { VMOVUPS_Z(at, mask[v], sum) })

	Label("begin")
	a := of.a(Load(Param("a"), GP64()), mr)
	k := Load(Param("k"), GP64())
	row := GP64()
	MOVQ(b, row)
	columns := vectors{
		load:    func(l, v int, col VecVirtual) { VMOVUPS(Mem{Base: row, Disp: 128*l + 64*v}, col) },
		advance: func(n int) { ADDQ(U32(uint32(128*n)), row) },
	}
	if of.ldb {
		ldb := Load(Param("ldb"), GP64())
		columns = vectors{
			load:    func(_, v int, col VecVirtual) { VMOVUPS_Z(Mem{Base: row, Disp: 64 * v}, mask[v], col) },
			advance: func(int) { ADDQ(ldb, row) },
		}
	}
	CMPQ(panels, Imm(1))
	JNE(LabelRef("wide"))
	bits = GP32()
	Load(Param("mask"), bits)
	SHRL(Imm(16), bits)
	JZ(LabelRef("narrow"))
	Label("wide")
	emitMultiplyAdds512(acc, nv, mr, a, columns, k, "wide")
	JMP(LabelRef("summed"))
	Label("narrow") // the last panel has one vector
	emitMultiplyAdds512(acc, 1, mr, a, columns, k, "narrow")

	Label("summed")
	how := GP32()
	Load(Param("how"), how)
	TESTL(U32(1), how)
	JZ(LabelRef("signed"))
	none := ZMM()
	VPXORD(none, none, none)
	for _, s := range acc {
		VMAXPS(s, none, s) // VMAXPS returns its first operand if either is NaN
	}
	Label("signed")
	TESTQ(y, y)
	JZ(LabelRef("write"))
	none = ZMM()
	VPXORD(none, none, none)
	each(y, func(at Mem, v int, sum VecVirtual) {
		out, positive := ZMM(), K()
		VMOVUPS_Z(at, mask[v], out)
		const notLE = 0x16 // quiet comparison for "not less or equal", which is true for NaN
		VCMPPS(U8(notLE), none, out, positive)
		VMOVAPS_Z(sum, positive, sum)
	})
	ADDQ(U32(128), y)
	Label("write")
	each(c, func(at Mem, v int, sum VecVirtual) { VMOVUPS(sum, mask[v], at) })
	ADDQ(U32(128), c)
	step := Load(Param("step"), GP64())
	ADDQ(step, b)
	DECQ(panels)
	JNZ(LabelRef("panel"))
	restore()
	VZEROUPPER()
	RET()
}

// flushDenormals emits code that makes the processor treat denormal operands and results as zero, as the bfloat16
// instructions do. The code does so only if bit 16 of the parameter "how" is set. The returned function emits the code
// that restores the previous mode.
func flushDenormals(name string) (restore func()) {
	was, now := AllocLocal(8), AllocLocal(8)
	bits := GP32()
	Load(Param("how"), bits)
	TESTL(U32(1<<16), bits)
	JZ(LabelRef("set" + name))
	word := GP32()
	VSTMXCSR(was)
	MOVL(was, word)
	ORL(U32(0x8040), word)
	MOVL(word, now)
	VLDMXCSR(now)
	Label("set" + name)
	return func() {
		end := GP32()
		Load(Param("how"), end)
		TESTL(U32(1<<16), end)
		JZ(LabelRef("done" + name))
		VLDMXCSR(was)
		Label("done" + name)
	}
}

// emitMultiplyAdds512 emits k multiply-add steps on the first nv of each row's two sums. k must be positive. Every second row
// of A uses an embedded broadcast, because the load ports have spare capacity and the CPU's front end does not.
func emitMultiplyAdds512(acc []VecVirtual, nv, mr int, a factor, b vectors, k Register, label string) {
	steps := func(n int) {
		for l := range n {
			col := make([]VecVirtual, nv)
			for v := range col {
				col[v] = ZMM()
				b.load(l, v, col[v])
			}
			for i := range mr {
				from := a.at(l, i)
				if i%2 == 0 || nv == 1 {
					for v := range col {
						VFMADD231PS_BCST(from, col[v], acc[i*2+v])
					}
					continue
				}
				t := ZMM()
				VBROADCASTSS(from, t)
				for v := range col {
					VFMADD231PS(col[v], t, acc[i*2+v])
				}
			}
		}
		b.advance(n)
		a.advance(n)
	}
	if a.single {
		Label(label + "one")
		steps(1)
		DECQ(k)
		JNZ(LabelRef(label + "one"))
		return
	}
	const unrolled = 4
	SUBQ(Imm(unrolled), k)
	JL(LabelRef(label + "rest"))
	Label(label + "four")
	steps(unrolled)
	SUBQ(Imm(unrolled), k)
	JGE(LabelRef(label + "four"))
	Label(label + "rest")
	ADDQ(Imm(unrolled), k)
	JZ(LabelRef("summed"))
	Label(label + "one")
	steps(1)
	DECQ(k)
	JNZ(LabelRef(label + "one"))
}

// emitPackTile512 emits a function that packs contiguous rows of A into a tile.
func emitPackTile512() {
	TEXT("interleave512", NOSPLIT, "func(dst, src *float32, k, stride, rows int)")
	Pragma("noescape")
	Doc("interleave512 packs up to 12 rows of src into a tile. The rows have k values and are stride bytes apart.",
		"If there are fewer than 12 rows, the last row is repeated. dst must be sized for k rounded up to a multiple of 16.")
	dst := Load(Param("dst"), GP64())
	src := Load(Param("src"), GP64())
	k := Load(Param("k"), GP64())
	stride := Load(Param("stride"), GP64())
	rows := Load(Param("rows"), GP64())
	at := AllocLocal(8 * tileRows512)
	MOVQ(src, at)
	for i := 1; i < tileRows512; i++ {
		next := GP64()
		LEAQ(Mem{Base: src, Index: stride, Scale: 1}, next)
		CMPQ(rows, Imm(uint64(i)))
		CMOVQGT(next, src)
		MOVQ(src, at.Offset(8*i))
	}
	there, tile := K(), K()
	bits := GP32()
	MOVL(U32(1<<16-1), bits)
	KMOVW(bits, there)
	MOVL(U32(1<<tileRows512-1), bits)
	KMOVW(bits, tile)
	done := GP64()
	XORQ(done, done)
	Label("block")
	CMPQ(k, Imm(16))
	JGE(LabelRef("whole"))
	ones := GP64()
	MOVQ(I32(-1), ones)
	BZHIQ(k, ones, ones)
	KMOVW(ones.As32(), there)
	Label("whole")
	r := make([]VecVirtual, tileRows512)
	for i := range r {
		row := GP64()
		MOVQ(at.Offset(8*i), row)
		r[i] = ZMM()
		VMOVUPS_Z(Mem{Base: row, Index: done, Scale: 1}, there, r[i])
	}
	for l, column := range transpose16x16(r) {
		VMOVUPS(column, tile, Mem{Base: dst, Disp: 4 * tileRows512 * l})
	}
	ADDQ(Imm(64), done)
	ADDQ(U32(4*tileRows512*16), dst)
	SUBQ(Imm(16), k)
	JG(LabelRef("block"))
	VZEROUPPER()
	RET()
}
