package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// strip emits a product for few columns and a short shared dimension. One call covers all rows of tiles, because a call
// per row would cost as much as the tiles themselves. The last tile is shifted back to end at the last row, and
// recomputes the overlap with the same result.
func strip(bytes int) {
	name, mr := "strip256", tileRows
	if bytes == 64 {
		name, mr = "strip512", tileRows512
	}
	const nv = 2
	w := width{bytes: bytes}
	panel := nv * bytes // size of one row of a panel of B, in bytes
	TEXT(name, NOSPLIT, "func(c, a, b *float32, m, k, ras, ldc, panels, step int, start *float32)")
	Pragma("noescape")
	Doc(fmt.Sprintf("%s sets each of m rows of C to the vector start plus that row of A·B. m must be at least %d.", name, mr),
		fmt.Sprintf("B is packed in panels of %d columns, which are step bytes apart.", panel/4),
		"ras and ldc are the row strides of A and C, in bytes.")
	b := Load(Param("b"), GP64())
	column := GP64() // column offset in bytes
	XORQ(column, column)
	Label("panel")
	c, rows, left := Load(Param("c"), GP64()), Load(Param("a"), GP64()), Load(Param("m"), GP64())
	ADDQ(column, c)
	Label("tile")
	start := Load(Param("start"), GP64())
	acc := make([]VecVirtual, mr*nv)
	for i := range acc {
		acc[i] = w.reg()
		if i < nv {
			VMOVUPS(Mem{Base: start, Index: column, Scale: 1, Disp: bytes * i}, acc[i])
		} else {
			VMOVAPS(acc[i%nv], acc[i])
		}
	}
	at, k, row := GP64(), Load(Param("k"), GP64()), GP64()
	MOVQ(rows, at)
	MOVQ(b, row)
	a := rowsInPlace("").a(at, mr)
	columns := vectors{
		load:    func(l, v int, col VecVirtual) { VMOVUPS(Mem{Base: row, Disp: panel*l + bytes*v}, col) },
		advance: func(n int) { ADDQ(U32(uint32(panel*n)), row) },
	}
	if bytes == 64 {
		emitMultiplyAdds512(acc, nv, mr, a, columns, k, "")
	} else {
		emitMultiplyAdds256(acc, mr, a, columns, k)
	}
	Label("summed")
	to, ldc := GP64(), Load(Param("ldc"), GP64())
	MOVQ(c, to)
	for i := range mr {
		for v := range nv {
			VMOVUPS(acc[i*nv+v], Mem{Base: to, Disp: bytes * v})
		}
		if i < mr-1 {
			ADDQ(ldc, to)
		}
	}
	SUBQ(Imm(uint64(mr)), left)
	JLE(LabelRef("done"))
	next, most := GP64(), GP64() // next is the number of rows to advance by
	MOVQ(left, next)
	MOVQ(U32(uint32(mr)), most)
	CMPQ(left, most)
	CMOVQGT(most, next)
	CMOVQLT(most, left)
	IMULQ(next, ldc)
	ADDQ(ldc, c)
	ras := Load(Param("ras"), GP64())
	IMULQ(next, ras)
	ADDQ(ras, rows)
	JMP(LabelRef("tile"))
	Label("done")
	ADDQ(U32(uint32(panel)), column)
	step := Load(Param("step"), GP64())
	ADDQ(step, b)
	panels, err := Param("panels").Resolve()
	if err != nil {
		panic(err)
	}
	DECQ(panels.Addr)
	JNZ(LabelRef("panel"))
	VZEROUPPER()
	RET()
}
