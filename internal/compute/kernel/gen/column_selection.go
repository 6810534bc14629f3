package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// Field offsets and size of kernel.eight, in bytes.
const (
	eightPick   = 0
	eightSpread = 32
	eightAt     = 64
	eightBytes  = 72
)

// columns emits the loops of PickColumns and SpreadColumns. They iterate over rows, and over the vectors of eight
// columns that cover the selection.
func columns() {
	eachVector := func(name, doc string, each func(dst, src, chosen GPVirtual, at Mem), step func(dst, src GPVirtual)) {
		TEXT(name, NOSPLIT, "func(dst, src *float32, vectors *int32, n, rows, dstStride, srcStride int)")
		Pragma("noescape")
		Doc(doc)
		dst, src := Load(Param("dst"), GP64()).(GPVirtual), Load(Param("src"), GP64()).(GPVirtual)
		vectors, n := Load(Param("vectors"), GP64()), Load(Param("n"), GP64())
		rows := Load(Param("rows"), GP64())
		dstStride, srcStride := Load(Param("dstStride"), GP64()), Load(Param("srcStride"), GP64())
		Label("row")
		to, from, v, left, chosen := GP64(), GP64(), GP64(), GP64(), GP64()
		MOVQ(dst, to)
		MOVQ(src, from)
		MOVQ(vectors, v)
		MOVQ(n, left)
		Label("vector")
		MOVQ(Mem{Base: v, Disp: eightAt}, chosen)
		each(to, from, chosen, Mem{Base: v})
		step(to, from)
		ADDQ(Imm(eightBytes), v)
		DECQ(left)
		JNZ(LabelRef("vector"))
		ADDQ(dstStride, dst)
		ADDQ(srcStride, src)
		DECQ(rows)
		JNZ(LabelRef("row"))
		VZEROUPPER()
		RET()
	}
	eachVector("pickColumns256", "pickColumns256 copies the selected columns of each row of src to dst. It may write up to seven values past a row's end.",
		func(dst, src, chosen GPVirtual, v Mem) {
			which, values := YMM(), YMM()
			VMOVDQU(v.Offset(eightPick), which)
			VPERMPS(Mem{Base: src}, which, values)
			VMOVUPS(values, Mem{Base: dst, Index: chosen, Scale: 1})
		}, func(_, src GPVirtual) { ADDQ(Imm(32), src) })
	eachVector("spreadColumns256", "spreadColumns256 adds each row of src to the selected columns of dst. It may read up to seven values past a row's end.",
		func(dst, src, chosen GPVirtual, v Mem) {
			which, values, nothing := YMM(), YMM(), YMM()
			VMOVDQU(v.Offset(eightSpread), which)
			VPERMPS(Mem{Base: src, Index: chosen, Scale: 1}, which, values)
			VPSLLD(Imm(31), which, nothing) // yields -0 in lanes whose column is not selected
			VBLENDVPS(which, nothing, values, values)
			VADDPS(Mem{Base: dst}, values, values)
			VMOVUPS(values, Mem{Base: dst})
		}, func(dst, _ GPVirtual) { ADDQ(Imm(32), dst) })
}
