package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// This file and auto_tree_loops.go emit the inner loops of package internal/model/engines/auto. Unlike the kernel's, these loops give the
// same bits as their plain Go versions: they round each product before adding it, and keep the order of every sum.

// emitAutoLoops emits all loops of package auto.
func emitAutoLoops() {
	// With GOAMD64=v3 the compiler fuses the plain loops, so the assembly would change the results of such a build.
	ConstraintExpr("!noasm,!amd64.v3")
	emitSolverDotProducts("oneDotAVX2", 1)
	emitSolverDotProducts("fourDotsAVX2", 4)
	emitAddOuterProduct()
	emitSolverMoments()
	emitNarrowToFloat32()
	emitCountEdgesBelow()
	emitUnitGradients()
	emitTreeGradients()
	emitHistogramCells()
	emitTreeHistogram()
	emitFindTreeLeaves()
	emitAddLeafValues()
}

// declareFunc begins a function that retains none of its pointers.
func declareFunc(name, signature, doc string) {
	TEXT(name, NOSPLIT, signature)
	Pragma("noescape")
	Doc(name + " " + doc)
}

// loadParam loads an integer or pointer parameter.
func loadParam(name string) Register { return Load(Param(name), GP64()) }

// broadcast loads a floating-point parameter into all lanes of a vector. op is VBROADCASTSS or VBROADCASTSD.
func broadcast(op func(...Op), name string) VecVirtual {
	all := YMM()
	op(Load(Param(name), XMM()), all)
	return all
}

// element returns the address of element i of an array whose elements have the given size in bytes.
func element(array, i Register, size uint8) Mem { return Mem{Base: array, Index: i, Scale: size} }

// loopByFours emits a loop over the indexes below n. It runs four for each whole group of four indexes, then between, which
// may be nil, and then one for each remaining index.
func loopByFours(n Register, four func(i Register), between func(), one func(i Register)) {
	i, whole := GP64(), GP64()
	XORQ(i, i)
	MOVQ(n, whole)
	ANDQ(I8(-4), whole)
	JZ(LabelRef("rest"))
	Label("four")
	four(i)
	ADDQ(Imm(4), i)
	CMPQ(i, whole)
	JLT(LabelRef("four"))
	Label("rest")
	if between != nil {
		between()
	}
	CMPQ(i, n)
	JGE(LabelRef("done"))
	Label("one")
	one(i)
	INCQ(i)
	CMPQ(i, n)
	JLT(LabelRef("one"))
	Label("done")
}

// addTo adds the float64 values of a register to those in memory. The register is overwritten.
func addTo(at Mem, x Register) {
	if x.Size() == 32 {
		VADDPD(at, x, x)
		VMOVUPD(x, at)
		return
	}
	VADDSD(at, x, x)
	VMOVSD(x, at)
}

// emitSolverDotProducts emits a function that computes the given number of dot products at once. One product alone would wait for
// each of its additions.
func emitSolverDotProducts(name string, atOnce int) {
	declareFunc(name, "func(dst, rows, x *float64, groups, n int)", fmt.Sprintf("is dotEachRow for groups > 0 groups of %d rows, each of n values.", atOnce))
	dst, next, x, groups, n := loadParam("dst"), loadParam("rows"), loadParam("x"), loadParam("groups"), loadParam("n")
	Label("group")
	rows := make([]Register, atOnce)
	sums, lows, highs := make([]VecVirtual, atOnce), make([]VecVirtual, atOnce), make([]VecVirtual, atOnce)
	for r := range rows {
		rows[r], sums[r], lows[r], highs[r] = GP64(), YMM(), XMM(), XMM()
		MOVQ(next, rows[r])
		LEAQ(element(next, n, 8), next)
		VXORPD(sums[r], sums[r], sums[r])
	}
	loopByFours(n, func(i Register) {
		value := YMM()
		VMOVUPD(element(x, i, 8), value)
		for r, row := range rows {
			product := YMM()
			VMULPD(element(row, i, 8), value, product)
			VADDPD(product, sums[r], sums[r])
		}
	}, func() {
		for r := range rows {
			VMOVAPD(sums[r].AsX(), lows[r])
			VEXTRACTF128(Imm(1), sums[r], highs[r])
		}
	}, func(i Register) {
		for r, row := range rows {
			t := XMM()
			VMOVSD(element(row, i, 8), t)
			VMULSD(element(x, i, 8), t, t)
			VADDSD(t, lows[r], lows[r])
		}
	})
	for r := range rows {
		for _, half := range []VecVirtual{lows[r], highs[r]} {
			t := XMM()
			VUNPCKHPD(half, half, t)
			VADDSD(t, half, half)
		}
		VADDSD(highs[r], lows[r], lows[r])
		VMOVSD(lows[r], Mem{Base: dst, Disp: 8 * r})
	}
	ADDQ(Imm(uint64(8*atOnce)), dst)
	DECQ(groups)
	JNZ(LabelRef("group"))
	VZEROUPPER()
	RET()
}

func emitAddOuterProduct() {
	declareFunc("addOuterAVX2", "func(rows, x *float64, sign float64, n int)", "is addOuterProduct for n > 0 values.")
	rows, x, n := loadParam("rows"), loadParam("x"), loadParam("n")
	sign := broadcast(VBROADCASTSD, "sign")
	row := GP64()
	XORQ(row, row)
	Label("row")
	factor := YMM()
	VBROADCASTSD(element(x, row, 8), factor)
	VMULPD(sign, factor, factor)
	loopByFours(n, func(i Register) {
		t := YMM()
		VMULPD(element(x, i, 8), factor, t)
		addTo(element(rows, i, 8), t)
	}, nil, func(i Register) {
		t := XMM()
		VMULSD(element(x, i, 8), factor.AsX(), t)
		addTo(element(rows, i, 8), t)
	})
	LEAQ(element(rows, n, 8), rows)
	INCQ(row)
	CMPQ(row, n)
	JLT(LabelRef("row"))
	VZEROUPPER()
	RET()
}

func emitSolverMoments() {
	declareFunc("addMomentsAVX2", "func(sums, squares, x *float64, f, w float64, n int)", "is addToSumsAndSquares for n values.")
	sums, squares, x, n := loadParam("sums"), loadParam("squares"), loadParam("x"), loadParam("n")
	f, w := broadcast(VBROADCASTSD, "f"), broadcast(VBROADCASTSD, "w")
	loopByFours(n, func(i Register) {
		value, t := YMM(), YMM()
		VMOVUPD(element(x, i, 8), value)
		VMULPD(value, f, t)
		addTo(element(sums, i, 8), t)
		VMULPD(value, w, t)
		VMULPD(value, t, t)
		addTo(element(squares, i, 8), t)
	}, nil, func(i Register) {
		value, t := XMM(), XMM()
		VMOVSD(element(x, i, 8), value)
		VMULSD(value, f.AsX(), t)
		addTo(element(sums, i, 8), t)
		VMULSD(value, w.AsX(), t)
		VMULSD(value, t, t)
		addTo(element(squares, i, 8), t)
	})
	VZEROUPPER()
	RET()
}

func emitNarrowToFloat32() {
	declareFunc("narrowAVX2", "func(dst *float32, src *float64, n int)", "is toFloat32s for n ≥ 4 values.")
	dst, src, last := loadParam("dst"), loadParam("src"), loadParam("n")
	convert := func(i Register) {
		t := XMM()
		VCVTPD2PSY(element(src, i, 8), t)
		VMOVUPS(t, element(dst, i, 4))
	}
	i := GP64()
	XORQ(i, i)
	SUBQ(Imm(4), last)
	Label("four")
	convert(i)
	ADDQ(Imm(4), i)
	CMPQ(i, last)
	JLT(LabelRef("four"))
	convert(last) // the last four values may overlap the ones before
	VZEROUPPER()
	RET()
}

// Predicates of VCMPPS that are false for NaN.
const (
	lessThan    = 0x11
	lessOrEqual = 0x12
)

// bucketEdges is the number of bucket edges of a column: two vectors and one value.
const bucketEdges = 17

func emitCountEdgesBelow() {
	declareFunc("countEdgesAVX2", "func(dst *uint8, edges, x *float32, n int)", "is countEdgesBelow for n > 0 numbers.")
	dst, edges, x, n := loadParam("dst"), loadParam("edges"), loadParam("x"), loadParam("n")
	Label("column")
	value, first, second, last := YMM(), YMM(), YMM(), XMM()
	VBROADCASTSS(Mem{Base: x}, value)
	VMOVUPS(Mem{Base: edges}, first)
	VMOVUPS(Mem{Base: edges, Disp: 32}, second)
	VMOVSS(Mem{Base: edges, Disp: 64}, last)
	for at, predicate := range []uint64{lessThan, lessOrEqual} {
		a, b, c := YMM(), YMM(), XMM()
		count, minusOne := GP32(), GP32()
		VCMPPS(Imm(predicate), value, first, a)
		VCMPPS(Imm(predicate), value, second, b)
		VCMPSS(Imm(predicate), value.AsX(), last, c)
		VPACKSSDW(b, a, a)
		VPMOVMSKB(a, count) // two bits per edge
		POPCNTL(count, count)
		SHRL(Imm(1), count)
		VMOVD(c, minusOne)
		SUBL(minusOne, count)
		MOVB(count.As8(), Mem{Base: dst, Disp: at})
	}
	ADDQ(Imm(2), dst)
	ADDQ(Imm(4*bucketEdges), edges)
	ADDQ(Imm(4), x)
	DECQ(n)
	JNZ(LabelRef("column"))
	VZEROUPPER()
	RET()
}

// hiddenUnits is the number of units in the hidden layer of auto's network.
const hiddenUnits = 32

func emitUnitGradients() {
	declareFunc("backUnitsAVX2", "func(back, dOut, hid, out *float32, down float32)", "is backpropOutputLayer.")
	back, dOut, hid, out := loadParam("back"), loadParam("dOut"), loadParam("hid"), loadParam("out")
	down, zero := broadcast(VBROADCASTSS, "down"), YMM()
	VXORPS(zero, zero, zero)
	for at := 0; at < 4*hiddenUnits; at += 32 {
		t, active, old := YMM(), YMM(), YMM()
		VMOVUPS(Mem{Base: hid, Disp: at}, t)
		VCMPPS(Imm(lessThan), t, zero, active)
		VMULPS(t, down, t)
		VMOVUPS(Mem{Base: dOut, Disp: at}, old)
		VADDPS(t, old, t)
		VBLENDVPS(active, t, old, t)
		VMOVUPS(t, Mem{Base: dOut, Disp: at})
		VMULPS(Mem{Base: out, Disp: at}, down, t)
		VANDPS(active, t, t)
		VMOVUPS(t, Mem{Base: back, Disp: at})
	}
	VZEROUPPER()
	RET()
}
