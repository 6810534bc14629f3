package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// emitSumRowGroups emits the loop of SumGroups. It passes over all rows for 64 columns at a time, and keeps their sums in
// registers until the group ends.
//
// Group ends are unpredictable, so the loop has no branch for them. It stores every partial sum at the group's
// destination. After a group's last row, the destination advances and the sum restarts from -0, which does not affect
// its bits.
func emitSumRowGroups(bytes int) {
	const columns = 64
	name, maskType := "sumGroups256", "*int32"
	if bytes == 64 {
		name, maskType = "sumGroups512", "uint32"
	}
	TEXT(name, NOSPLIT, "func(dst, src *float32, rows *int32, n, dim int, mask "+maskType+")")
	Pragma("noescape")
	Doc(name+" sums groups of rows of src, and writes the sums to consecutive rows of dst.",
		"rows lists the row indexes group by group. The last index r of each group is stored as ^r.",
		"Each row has dim values. mask selects the columns after the last full vector.")
	dst := Load(Param("dst"), GP64())
	src := Load(Param("src"), GP64())
	left := Load(Param("dim"), GP64())
	stride := GP64()
	MOVQ(left, stride)
	SHLQ(Imm(2), stride)
	w := width{bytes: bytes}
	nothing, sign := w.reg(), GP32() // this vector register holds -0 in all lanes
	MOVL(U32(1<<31), sign)
	if bytes == 64 {
		VPBROADCASTD(sign, nothing)
	} else {
		x := XMM()
		MOVD(sign, x)
		VPBROADCASTD(x, nothing)
	}

	// pass emits one pass over all rows, for the given number of vectors of columns.
	pass := func(label string, vectors int, w width, lanes VecVirtual) {
		n, rows := Load(Param("n"), GP64()), Load(Param("rows"), GP64())
		next := GP64() // destination of the current group's sum
		MOVQ(dst, next)
		sums := make([]VecVirtual, vectors)
		for i := range sums {
			sums[i] = w.reg()
			VMOVAPS(nothing, sums[i])
		}
		Label(label)
		row, last := GP64(), GP64() // the second register is all ones for a group's last row, and otherwise 0
		MOVLQSX(Mem{Base: rows}, row)
		MOVQ(row, last)
		SARQ(Imm(63), last)
		XORQ(last, row)
		IMULQ(stride, row)
		ends := K()
		over := w.reg() // at AVX2, this vector marks the end of a group in place of a mask register
		if bytes == 64 {
			KMOVW(last.As32(), ends)
		} else {
			VPBROADCASTD(Mem{Base: rows}, over)
		}
		for i, sum := range sums {
			from, to := vec{w: w, at: Mem{Base: src, Index: row, Scale: 1}.Offset(i * bytes), lanes: lanes}, vec{w: w, at: Mem{Base: next}.Offset(i * bytes), lanes: lanes}
			w.add(from.load(), sum, sum)
			to.store(sum)
			if bytes == 64 {
				VMOVAPS(nothing, ends, sum)
			} else {
				VBLENDVPS(over, nothing, sum, sum)
			}
		}
		ANDQ(stride, last)
		ADDQ(last, next)
		ADDQ(Imm(4), rows)
		DECQ(n)
		JNZ(LabelRef(label))
	}
	loopOverColumnBlocks(bytes, columns, left, pass, func(values int) {
		ADDQ(U32(uint32(4*values)), dst)
		ADDQ(U32(uint32(4*values)), src)
	})
}

// loopOverColumnBlocks emits passes over the rows until the register that counts the remaining columns is used up. The passes
// process blocks of columns first, then pairs of vectors, then single vectors, and finally the lanes that the
// function's mask parameter selects. loopOverColumnBlocks also emits the function's return.
func loopOverColumnBlocks(bytes, columns int, left Register, pass func(label string, vectors int, w width, lanes VecVirtual), advance func(values int)) {
	w := width{bytes: bytes}
	Label("blocks")
	CMPQ(left, U32(uint32(columns)))
	JL(LabelRef("pairs"))
	pass("block", 4*columns/bytes, w, nil)
	advance(columns)
	SUBQ(U32(uint32(columns)), left)
	JMP(LabelRef("blocks"))
	Label("pairs")
	CMPQ(left, U32(uint32(bytes/2)))
	JL(LabelRef("vectors"))
	pass("pair", 2, w, nil)
	advance(bytes / 2)
	SUBQ(U32(uint32(bytes/2)), left)
	JMP(LabelRef("pairs"))
	Label("vectors")
	CMPQ(left, U32(uint32(bytes/4)))
	JL(LabelRef("rest"))
	pass("vector", 1, w, nil)
	advance(bytes / 4)
	SUBQ(U32(uint32(bytes/4)), left)
	JMP(LabelRef("vectors"))
	Label("rest")
	TESTQ(left, left)
	JZ(LabelRef("done"))
	if bytes == 64 {
		bits := Load(Param("mask"), GP32())
		k := K()
		KMOVW(bits, k)
		w.mask = k
		pass("tail", 1, w, nil)
	} else {
		at, lanes := Load(Param("mask"), GP64()), YMM()
		VMOVDQU(Mem{Base: at}, lanes)
		pass("tail", 1, w, lanes)
	}
	Label("done")
	VZEROUPPER()
	RET()
}

// emitAddShared emits the loop of AddShared. It keeps 64 columns of a row of dst in registers while it adds the rows of all
// matrices.
func emitAddShared(bytes int) {
	const columns = 64
	name, maskType := "addShared256", "*int32"
	if bytes == 64 {
		name, maskType = "addShared512", "uint32"
	}
	TEXT(name, NOSPLIT, "func(dst *float32, from **float32, of **int32, matrices, n, ldc, dim int, mask "+maskType+")")
	Pragma("noescape")
	Doc(name+" adds one row of each matrix to each of the n rows of dst, which are ldc bytes apart.",
		"Row i of dst gets row of[k][i] of the matrix from[k], in ascending order of k.",
		"Each row has dim values. mask selects the columns after the last full vector.")
	dst := Load(Param("dst"), GP64())
	ldc := Load(Param("ldc"), GP64())
	left := Load(Param("dim"), GP64())
	matrices := Load(Param("matrices"), GP64())
	stride, column := GP64(), GP64() // row stride of the matrices, and the current offset within a row, in bytes
	MOVQ(left, stride)
	SHLQ(Imm(2), stride)
	XORQ(column, column)

	// pass emits one pass over all rows, for the given number of vectors of columns.
	pass := func(label string, vectors int, w width, lanes VecVirtual) {
		row, to := GP64(), GP64()
		XORQ(row, row)
		MOVQ(dst, to)
		Label(label)
		sums := make([]VecVirtual, vectors)
		for i := range sums {
			sums[i] = vec{w: w, at: Mem{Base: to}.Offset(i * bytes), lanes: lanes}.load()
		}
		from, of, k := Load(Param("from"), GP64()), Load(Param("of"), GP64()), GP64()
		XORQ(k, k)
		Label(label + "matrix")
		at := GP64()
		MOVQ(Mem{Base: of, Index: k, Scale: 8}, at)
		MOVLQSX(Mem{Base: at, Index: row, Scale: 4}, at)
		IMULQ(stride, at)
		ADDQ(Mem{Base: from, Index: k, Scale: 8}, at)
		for i, sum := range sums {
			src := Mem{Base: at, Index: column, Scale: 1}.Offset(i * bytes)
			if lanes == nil && w.mask == nil {
				VADDPS(src, sum, sum)
			} else {
				w.add(vec{w: w, at: src, lanes: lanes}.load(), sum, sum)
			}
		}
		INCQ(k)
		CMPQ(k, matrices)
		JL(LabelRef(label + "matrix"))
		for i, sum := range sums {
			vec{w: w, at: Mem{Base: to}.Offset(i * bytes), lanes: lanes}.store(sum)
		}
		ADDQ(ldc, to)
		INCQ(row)
		n := Load(Param("n"), GP64())
		CMPQ(row, n)
		JL(LabelRef(label))
	}
	loopOverColumnBlocks(bytes, columns, left, pass, func(values int) {
		ADDQ(U32(uint32(4*values)), dst)
		ADDQ(U32(uint32(4*values)), column)
	})
}
