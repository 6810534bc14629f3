package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// tileRows is the number of rows in a tile at AVX2. A packed tile of A has that many values for each l, even if it is a
// last tile with fewer rows.
const tileRows = 6

// operands256 lists the operand layouts for AVX2.
var operands256 = []operands{
	packedTile("tiles256", tileRows),
	rowsInPlace("rows256"),
	{
		name: "columns256", doc: "A is stored transposed, with a stride of cas bytes. B is not packed, and its rows are ldb bytes apart.", strides: []string{"cas", "ldb"}, ldb: true,
		a: func(a Register, _ int) factor {
			r := newNextRows(a, Load(Param("cas"), GP64()))
			return factor{
				at:      func(l, i int) Mem { return r.row(l).Offset(4 * i) },
				advance: r.advance,
			}
		},
	},
}

// nextRows addresses the next four rows with a common stride, using a single advancing pointer.
type nextRows struct{ at, stride, three Register }

func newNextRows(p, stride Register) nextRows {
	s := nextRows{p, stride, GP64()}
	LEAQ(Mem{Base: stride, Index: stride, Scale: 2}, s.three)
	return s
}

func (s nextRows) row(l int) Mem {
	switch l {
	case 0:
		return Mem{Base: s.at}
	case 3:
		return Mem{Base: s.at, Index: s.three, Scale: 1}
	}
	return Mem{Base: s.at, Index: s.stride, Scale: uint8(l)}
}

func (s nextRows) advance(n int) {
	if n == 1 {
		ADDQ(s.stride, s.at)
		return
	}
	LEAQ(Mem{Base: s.at, Index: s.stride, Scale: uint8(n)}, s.at)
}

// emitMatmulTiles256 emits the micro-kernel of emitGemm256 for a whole row of tiles. Unrolling four steps of l and using constant
// strides leaves few instructions besides the multiplications. That matters if another hardware thread shares the core.
func emitMatmulTiles256(mr int, of operands) {
	name := fmt.Sprintf("%sx%d", of.name, mr)
	TEXT(name, NOSPLIT, "func(c, a, b *float32, k, "+of.parameters()+"ldc, panels, step int, mask *int32, start, y *float32, relu int)")
	Pragma("noescape")
	Doc(fmt.Sprintf("%s adds A·B to a row of %d×16 tiles of C, one tile per panel of B. Panels are step bytes apart.", name, mr),
		of.doc,
		"If start is not nil, it replaces the initial values of each row of C.",
		"If relu is not 0, negative results become 0. If y is not nil, results become 0 where y ≤ 0.",
		"mask selects the columns of the last panel; nil selects all.")
	c := Load(Param("c"), GP64())
	b := Load(Param("b"), GP64())
	ldc := Load(Param("ldc"), GP64())
	panels := Load(Param("panels"), GP64())
	start := Load(Param("start"), GP64())
	y := Load(Param("y"), GP64())

	const nv = 2
	acc := make([]VecVirtual, mr*nv)
	for i := range acc {
		acc[i] = YMM()
	}
	// masked emits the callback's code twice: with the masks of both vectors for a partial last panel, and with nil for
	// full panels.
	masked := func(label string, do func(mask []VecVirtual)) {
		CMPQ(panels, Imm(1))
		JNE(LabelRef(label + "whole"))
		at := Load(Param("mask"), GP64())
		TESTQ(at, at)
		JZ(LabelRef(label + "whole"))
		m := []VecVirtual{YMM(), YMM()}
		for v := range m {
			VMOVDQU(Mem{Base: at, Disp: 32 * v}, m[v])
		}
		do(m)
		JMP(LabelRef(label + "done"))
		Label(label + "whole")
		do(nil)
		Label(label + "done")
	}
	read := func(from Mem, mask []VecVirtual, v int, to VecVirtual) {
		from.Disp += 32 * v
		if mask != nil {
			VMASKMOVPS(from, mask[v], to)
		} else {
			VMOVUPS(from, to)
		}
	}

	Label("panel")
	TESTQ(start, start)
	JZ(LabelRef("more"))
	masked("start", func(mask []VecVirtual) {
		for v := range nv {
			read(Mem{Base: start}, mask, v, acc[v])
		}
	})
	for i := nv; i < len(acc); i++ {
		VMOVAPS(acc[i%nv], acc[i])
	}
	ADDQ(Imm(64), start)
	JMP(LabelRef("begin"))
	Label("more")
	masked("read", func(mask []VecVirtual) {
		at := GP64()
		MOVQ(c, at)
		for i := range mr {
			for v := range nv {
				read(Mem{Base: at}, mask, v, acc[i*nv+v])
			}
			if i < mr-1 {
				ADDQ(ldc, at)
			}
		}
	})

	Label("begin")
	a := of.a(Load(Param("a"), GP64()), mr)
	k := Load(Param("k"), GP64())
	row := GP64()
	MOVQ(b, row)
	columns := vectors{
		load:    func(l, v int, col VecVirtual) { VMOVUPS(Mem{Base: row, Disp: 64*l + 32*v}, col) },
		advance: func(n int) { ADDQ(U32(uint32(64*n)), row) },
	}
	if of.ldb {
		r := newNextRows(row, Load(Param("ldb"), GP64()))
		columns = vectors{
			load:    func(l, v int, col VecVirtual) { VMOVUPS(r.row(l).Offset(32*v), col) },
			advance: r.advance,
		}
	}
	emitMultiplyAdds256(acc, mr, a, columns, k)

	Label("summed")
	relu := Load(Param("relu"), GP64())
	TESTQ(relu, relu)
	JZ(LabelRef("signed"))
	none := YMM()
	VXORPS(none, none, none)
	for _, s := range acc {
		VMAXPS(s, none, s) // VMAXPS returns its first operand if either is NaN
	}
	Label("signed")
	TESTQ(y, y)
	JZ(LabelRef("write"))
	none = YMM()
	VXORPS(none, none, none)
	masked("y", func(mask []VecVirtual) {
		at := GP64()
		MOVQ(y, at)
		for i := range mr {
			for v := range nv {
				out := YMM()
				read(Mem{Base: at}, mask, v, out)
				const notLE = 0x16 // quiet comparison for "not less or equal", which is true for NaN
				VCMPPS(U8(notLE), none, out, out)
				VANDPS(out, acc[i*nv+v], acc[i*nv+v])
			}
			if i < mr-1 {
				ADDQ(ldc, at)
			}
		}
	})
	ADDQ(Imm(64), y)
	Label("write")
	masked("write", func(mask []VecVirtual) {
		at := GP64()
		MOVQ(c, at)
		for i := range mr {
			for v := range nv {
				to := Mem{Base: at, Disp: 32 * v}
				if mask != nil {
					VMASKMOVPS(acc[i*nv+v], mask[v], to)
				} else {
					VMOVUPS(acc[i*nv+v], to)
				}
			}
			if i < mr-1 {
				ADDQ(ldc, at)
			}
		}
	})
	ADDQ(Imm(64), c)
	step := Load(Param("step"), GP64())
	ADDQ(step, b)
	DECQ(panels)
	JNZ(LabelRef("panel"))
	VZEROUPPER()
	RET()
}

// emitMultiplyAdds256 emits k multiply-add steps on the sums of a tile with mr rows. k must be positive.
func emitMultiplyAdds256(acc []VecVirtual, mr int, a factor, b vectors, k Register) {
	steps := func(n int) {
		for l := range n {
			col := []VecVirtual{YMM(), YMM()}
			for v := range col {
				b.load(l, v, col[v])
			}
			for i := range mr {
				t := YMM()
				VBROADCASTSS(a.at(l, i), t)
				for v := range col {
					VFMADD231PS(col[v], t, acc[i*2+v])
				}
			}
		}
		b.advance(n)
		a.advance(n)
	}
	const unrolled = 4
	SUBQ(Imm(unrolled), k)
	JL(LabelRef("rest"))
	Label("four")
	steps(unrolled)
	SUBQ(Imm(unrolled), k)
	JGE(LabelRef("four"))
	Label("rest")
	ADDQ(Imm(unrolled), k)
	JZ(LabelRef("summed"))
	Label("one")
	steps(1)
	DECQ(k)
	JNZ(LabelRef("one"))
}

// emitPackTile256 emits a function that packs contiguous rows of A into a tile.
func emitPackTile256() {
	TEXT("interleave256", NOSPLIT, "func(dst, src *float32, blocks, stride, rows int)")
	Pragma("noescape")
	Doc("interleave256 packs up to 6 rows of src into a tile. The rows have 8·blocks values and are stride bytes apart.",
		"If there are fewer than 6 rows, the last row is repeated.")
	dst := Load(Param("dst"), GP64())
	src := Load(Param("src"), GP64())
	n := Load(Param("blocks"), GP64())
	stride := Load(Param("stride"), GP64())
	rows := Load(Param("rows"), GP64())
	at := []Register{src}
	for i := 1; i < tileRows; i++ {
		next, far := GP64(), GP64()
		MOVQ(at[i-1], next)
		LEAQ(Mem{Base: at[i-1], Index: stride, Scale: 1}, far)
		CMPQ(rows, Imm(uint64(i)))
		CMOVQGT(far, next)
		at = append(at, next)
	}
	Label("block")
	r := make([]VecVirtual, tileRows)
	for i := range r {
		r[i] = YMM()
		VMOVUPS(Mem{Base: at[i]}, r[i])
		ADDQ(Imm(32), at[i])
	}
	pair := func(i int) (lo, hi VecVirtual) {
		lo, hi = YMM(), YMM()
		VUNPCKLPS(r[i+1], r[i], lo)
		VUNPCKHPS(r[i+1], r[i], hi)
		return lo, hi
	}
	lo0, hi0 := pair(0) // lo0 holds the values for l = 0, 1 | 4, 5, and hi0 those for l = 2, 3 | 6, 7
	lo2, hi2 := pair(2)
	lo4, hi4 := pair(4)
	// four[l] holds rows 0 to 3 for the steps l and l+4.
	four := make([]VecVirtual, 4)
	for l := range four {
		four[l] = YMM()
	}
	VUNPCKLPD(lo2, lo0, four[0])
	VUNPCKHPD(lo2, lo0, four[1])
	VUNPCKLPD(hi2, hi0, four[2])
	VUNPCKHPD(hi2, hi0, four[3])
	for half := range 2 {
		two := []VecVirtual{xmm(lo4), xmm(hi4)}
		if half > 0 {
			VEXTRACTF128(U8(1), lo4, two[0])
			VEXTRACTF128(U8(1), hi4, two[1])
		}
		for l := range four {
			to := Mem{Base: dst, Disp: 4 * tileRows * (4*half + l)}
			if half == 0 {
				VMOVUPS(xmm(four[l]), to)
			} else {
				VEXTRACTF128(U8(1), four[l], to)
			}
			to.Disp += 16
			if l%2 == 0 {
				VMOVLPS(two[l/2], to)
			} else {
				VMOVHPS(two[l/2], to)
			}
		}
	}
	ADDQ(U32(4*tileRows*8), dst)
	DECQ(n)
	JNZ(LabelRef("block"))
	VZEROUPPER()
	RET()
}
