package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// The shape of auto's trees. The loops number the nodes from 1, so that the children of node i are 2i and 2i+1.
const (
	treeDepth   = 6
	leafCount   = 1 << treeDepth
	splitBytes  = 8 // size of auto.split
	cutBytes    = 4 // size of auto.cut
	treeBytes   = (leafCount - 1) * splitBytes
	treesAtOnce = 5
	rowsAtOnce  = 4
)

func emitTreeGradients() {
	declareFunc("gradientsAVX2", "func(dst, scores, targets, weights, constants *float32, n int)",
		"computes logisticGradient for n rows, a positive multiple of 8. constants points to logisticConstants.")
	dst, scores, targets, weights := loadParam("dst"), loadParam("scores"), loadParam("targets"), loadParam("weights")
	constants, n := loadParam("constants"), loadParam("n")
	var k [11]VecVirtual
	for j := range k {
		k[j] = YMM()
		VBROADCASTSS(Mem{Base: constants, Disp: 4 * j}, k[j])
	}
	low, high, toBase2, ln2, series, one, leastHessian := k[0], k[1], k[2], k[3], k[4:10], k[9], k[10]
	i := GP64()
	XORQ(i, i)
	Label("eight")
	r, whole, q := YMM(), YMM(), YMM()
	VMAXPS(element(scores, i, 4), low, r)
	VMINPS(r, high, r)
	VMULPS(toBase2, r, r)
	VROUNDPS(Imm(9), r, whole) // round down
	VSUBPS(whole, r, r)
	VMULPS(ln2, r, r)
	VMULPS(series[0], r, q)
	for _, term := range series[1:] {
		VADDPS(term, q, q)
		VMULPS(r, q, q)
	}
	VADDPS(one, q, q)
	VCVTTPS2DQ(whole, whole)
	VPSLLD(Imm(23), whole, whole)
	VPADDD(one, whole, whole) // the bits of 2 to the power of whole
	VMULPS(whole, q, q)
	VADDPS(one, q, q)
	VDIVPS(q, one, q)
	g, h, first, second := YMM(), YMM(), YMM(), YMM()
	VMOVUPS(element(targets, i, 4), g)
	VSUBPS(q, g, g)
	VMULPS(element(weights, i, 4), g, g)
	VSUBPS(q, one, h)
	VMULPS(q, h, h)
	VMAXPS(h, leastHessian, h)
	VMULPS(element(weights, i, 4), h, h)
	VUNPCKLPS(h, g, first)
	VUNPCKHPS(h, g, second)
	VPERM2F128(Imm(0x20), second, first, g)
	VPERM2F128(Imm(0x31), second, first, h)
	VMOVUPS(g, element(dst, i, 8))
	VMOVUPS(h, element(dst, i, 8).Offset(32))
	ADDQ(Imm(8), i)
	CMPQ(i, n)
	JLT(LabelRef("eight"))
	VZEROUPPER()
	RET()
}

// Layout of auto.treeHistogramColumn, in bytes. Its first field is the column's index.
const (
	treeColumnCells = 48
	treeColumnBytes = treeColumnCells + 2*256
)

func emitHistogramCells() {
	declareFunc("toCellsAMD64", "func(dst *uint16, rows *int32, m int, bins *uint8, columns int, tried *int, k int)", "is fillHistogramCells for m > 0 rows.")
	dst, rows, m, tried, k := loadParam("dst"), loadParam("rows"), loadParam("m"), loadParam("tried"), loadParam("k")
	Label("row")
	bins, column := GP64(), GP64()
	MOVLQSX(Mem{Base: rows}, bins)
	IMULQ(loadParam("columns"), bins)
	ADDQ(loadParam("bins"), bins)
	MOVQ(tried, column)
	convert := func(i Register, n int) {
		for j := range n {
			t := GP64()
			MOVQ(Mem{Base: column, Disp: j * treeColumnBytes}, t)
			MOVBQZX(element(bins, t, 1), t)
			MOVWQZX(element(column, t, 2).Offset(j*treeColumnBytes+treeColumnCells), t)
			MOVW(t.As16(), element(dst, i, 2).Offset(2*j))
		}
		ADDQ(U32(n*treeColumnBytes), column)
	}
	loopByFours(k, func(i Register) { convert(i, 4) }, nil, func(i Register) { convert(i, 1) })
	LEAQ(element(dst, k, 2), dst)
	ADDQ(Imm(4), rows)
	DECQ(m)
	JNZ(LabelRef("row"))
	RET()
}

func emitTreeHistogram() {
	declareFunc("histogramAVX2", "func(sums *float32, rows *int32, m int, cells *uint16, k int, grads *float32)", "is addToHistogram for m > 0 rows.")
	sums, rows, m, cells, k, grads := loadParam("sums"), loadParam("rows"), loadParam("m"), loadParam("cells"), loadParam("k"), loadParam("grads")
	Label("row")
	row, pair := GP64(), XMM()
	MOVLQSX(Mem{Base: rows}, row)
	VMOVQ(element(grads, row, 8), pair)
	IMULQ(k, row)
	LEAQ(element(cells, row, 2), row)
	add := func(at Mem) {
		cell, t := GP64(), XMM()
		MOVWQZX(at, cell)
		VMOVQ(element(sums, cell, 8), t)
		VADDPS(pair, t, t)
		VMOVQ(t, element(sums, cell, 8))
	}
	loopByFours(k, func(i Register) {
		for j := range 4 {
			add(element(row, i, 2).Offset(2 * j))
		}
	}, nil, func(i Register) { add(element(row, i, 2)) })
	ADDQ(Imm(4), rows)
	DECQ(m)
	JNZ(LabelRef("row"))
	RET()
}

// treeRootRegisters returns n registers that each hold the number of a tree's root.
func treeRootRegisters(n int) []GPVirtual {
	nodes := make([]GPVirtual, n)
	for i := range nodes {
		nodes[i] = GP64()
		MOVQ(U32(1), nodes[i])
	}
	return nodes
}

func emitFindTreeLeaves() {
	declareFunc("findLeavesAMD64", "func(dst *uint8, trees, v *int32, groups int)", "is findLeaves for groups > 0 groups of five trees.")
	dst, trees, v, groups := loadParam("dst"), loadParam("trees"), loadParam("v"), loadParam("groups")
	Label("group")
	nodes := treeRootRegisters(treesAtOnce)
	for range treeDepth {
		for t, node := range nodes {
			split := element(trees, node, splitBytes).Offset(t*treeBytes - splitBytes)
			value, right := GP64(), GP64()
			MOVWQZX(split.Offset(4), value)
			MOVLQSX(split, right)
			MOVLQSX(element(v, value, 4), value)
			SUBQ(value, right)
			SHRQ(Imm(63), right)
			LEAQ(element(right, node, 2), node)
		}
	}
	for t, node := range nodes {
		SUBQ(Imm(leafCount), node)
		MOVB(node.As8(), Mem{Base: dst, Disp: t})
	}
	ADDQ(Imm(treesAtOnce), dst)
	ADDQ(U32(treesAtOnce*treeBytes), trees)
	DECQ(groups)
	JNZ(LabelRef("group"))
	RET()
}

func emitAddLeafValues() {
	declareFunc("addLeavesAMD64", "func(scores *float32, rows *int32, n int, bins *uint8, columns int, cuts *uint16, leaf *float32)",
		"is addLeafValuesToScores for n rows, a positive multiple of 4.")
	rows, n, cuts := loadParam("rows"), loadParam("n"), loadParam("cuts")
	Label("group")
	bins := make([]GPVirtual, rowsAtOnce)
	for r := range bins {
		bins[r] = GP64()
		MOVLQSX(Mem{Base: rows, Disp: 4 * r}, bins[r])
		IMULQ(loadParam("columns"), bins[r])
		ADDQ(loadParam("bins"), bins[r])
	}
	nodes := treeRootRegisters(rowsAtOnce)
	for range treeDepth {
		for r, node := range nodes {
			cut, bin := element(cuts, node, cutBytes).Offset(-cutBytes), GP64()
			MOVWQZX(cut, bin)
			MOVBQZX(element(bins[r], bin, 1), bin)
			ADDB(cut.Offset(2), bin.As8())
			CMPB(cut.Offset(3), bin.As8()) // the carry is set if the row goes right
			ADCQ(node, node)
		}
	}
	scores, leaf := loadParam("scores"), loadParam("leaf")
	for r, node := range nodes {
		row, t := GP64(), XMM()
		MOVLQSX(Mem{Base: rows, Disp: 4 * r}, row)
		VMOVSS(element(scores, row, 4), t)
		VADDSS(element(leaf, node, 4).Offset(-4*leafCount), t, t)
		VMOVSS(t, element(scores, row, 4))
	}
	ADDQ(Imm(4*rowsAtOnce), rows)
	SUBQ(Imm(rowsAtOnce), n)
	JNZ(LabelRef("group"))
	RET()
}
