package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// emitHashLookupSteps emits the steps by which a hash table looks up a block of ids. They need only SSE2.
//
// The CPU cannot predict which ids have a row, so the steps select with conditional moves instead of branches.
func emitHashLookupSteps() {
	emitProbeLines()
	emitProbeRows()
	emitProbeCells()
	emitProbeWeights()
	emitProbeMarked()
}

// emitIndexLoop emits a loop over i in [0, n). n must be at least 1.
func emitIndexLoop(n reg.GPVirtual, body func(i reg.GPVirtual)) {
	i := GP64()
	XORQ(i, i)
	Label("each")
	body(i)
	INCQ(i)
	CMPQ(i, n)
	JLT(LabelRef("each"))
}

func emitProbeLines() {
	TEXT("probeLinesSSE", NOSPLIT, "func(lines **byte, dir *byte, mask int, hashes *uint64, n int)")
	Pragma("noescape")
	Doc("probeLinesSSE is the SSE implementation of ProbeLines.")
	lines, dir, mask := Load(Param("lines"), GP64()), Load(Param("dir"), GP64()), Load(Param("mask"), GP64())
	hashes, n := Load(Param("hashes"), GP64()), Load(Param("n"), GP64()).(reg.GPVirtual)
	hash, at, many := GP64(), GP64(), GP64()
	emitIndexLoop(n, func(i reg.GPVirtual) {
		MOVQ(Mem{Base: hashes, Index: i, Scale: 8}, at)
		MOVL(at.As32(), hash.As32())
		ANDQ(mask, at)
		SHLQ(Imm(4), at)
		ADDQ(dir, at)
		MOVL(Mem{Base: at, Disp: 8}, many.As32())
		IMULQ(many, hash)
		SHRQ(Imm(32), hash)
		SHLQ(Imm(6), hash)
		ADDQ(Mem{Base: at}, hash)
		PREFETCHT0(Mem{Base: hash})
		MOVQ(hash, Mem{Base: lines, Index: i, Scale: 8})
	})
	RET()
}

func emitProbeRows() {
	TEXT("probeRowsSSE", NOSPLIT, "func(rows *int32, lines **byte, hashes *uint64, n int)")
	Pragma("noescape")
	Doc("probeRowsSSE is the SSE implementation of ProbeRows.")
	rows, lines := Load(Param("rows"), GP64()), Load(Param("lines"), GP64())
	hashes, n := Load(Param("hashes"), GP64()), Load(Param("n"), GP64()).(reg.GPVirtual)
	every, line, tag, found := GP64(), GP64(), GP64(), GP64()
	tags, want := XMM(), XMM()
	MOVQ(U64(0x0101010101010101), every)
	none := GP32()
	MOVL(I32(-1), none)
	emitIndexLoop(n, func(i reg.GPVirtual) {
		MOVQ(Mem{Base: lines, Index: i, Scale: 8}, line)
		MOVOU(Mem{Base: line}, tags)
		MOVBLZX(Mem{Base: hashes, Index: i, Scale: 8, Disp: 4}, tag.As32())
		CMPL(tag.As32(), Imm(1))
		ADCL(Imm(0), tag.As32())
		IMULQ(every, tag)
		MOVQ(tag, want)
		PUNPCKLQDQ(want, want)
		PCMPEQB(want, tags)
		PMOVMSKB(tags, found.As32())
		MOVL(found.As32(), tag.As32())
		ORL(U32(0x800), tag.As32()) // without a match, read the last slot and discard its row
		BSFL(tag.As32(), tag.As32())
		MOVL(Mem{Base: line, Index: tag, Scale: 4, Disp: 16}, tag.As32())
		TESTL(U32(0xfff), found.As32())
		CMOVLEQ(none, tag.As32())
		MOVL(tag.As32(), Mem{Base: rows, Index: i, Scale: 4})
	})
	RET()
}

func emitProbeCells() {
	TEXT("probeCellsSSE", NOSPLIT, "func(cells **float32, chunks **byte, shift int, stride int, rows *int32, n int, size int)")
	Pragma("noescape")
	Doc("probeCellsSSE is the SSE implementation of ProbeCells.")
	cells, chunks := Load(Param("cells"), GP64()), Load(Param("chunks"), GP64())
	stride, rows := Load(Param("stride"), GP64()), Load(Param("rows"), GP64())
	n, size := Load(Param("n"), GP64()).(reg.GPVirtual), Load(Param("size"), GP64())
	Load(Param("shift"), reg.RCX)
	mask, row, cell, at, exists := GP64(), GP64(), GP64(), GP64(), GP64()
	MOVQ(I32(-1), mask)
	SHLQ(reg.CL, mask)
	NOTQ(mask)
	emitIndexLoop(n, func(i reg.GPVirtual) {
		MOVLQSX(Mem{Base: rows, Index: i, Scale: 4}, row)
		MOVQ(row, exists)
		SARQ(Imm(63), exists)
		NOTQ(exists)
		ANDQ(exists, row) // for a negative row, prefetch row 0 and discard its address
		MOVQ(row, cell)
		SHRQ(reg.CL, cell)
		MOVQ(Mem{Base: chunks, Index: cell, Scale: 8}, cell)
		ANDQ(mask, row)
		IMULQ(stride, row)
		ADDQ(row, cell)
		XORQ(at, at)
		Label("line")
		PREFETCHT0(Mem{Base: cell, Index: at, Scale: 1})
		ADDQ(Imm(64), at)
		CMPQ(at, size)
		JLT(LabelRef("line"))
		PREFETCHT0(Mem{Base: cell, Index: size, Scale: 1, Disp: -1})
		ADDQ(Imm(8), cell)
		ANDQ(exists, cell)
		MOVQ(cell, Mem{Base: cells, Index: i, Scale: 8})
	})
	RET()
}

// missSet is a bit set of ids that a loop builds, with one bit for each iteration.
type missSet struct{ set, bit reg.GPVirtual }

func newMissSet() missSet {
	m := missSet{GP64(), GP64()}
	XORQ(m.set, m.set)
	MOVQ(U32(1), m.bit)
	return m
}

// next adds the iteration's bit to the set if miss is not 0, and advances to the next bit. It overwrites miss.
func (m missSet) next(miss reg.GPVirtual) {
	TESTQ(miss, miss)
	CMOVQNE(m.bit, miss)
	ORQ(miss, m.set)
	ADDQ(m.bit, m.bit)
}

// emitCompareID returns a register that is 0 exactly if cell is not nil and holds the id at the given address.
func emitCompareID(cell reg.Register, id Mem) reg.GPVirtual {
	at, differs := GP64(), GP64()
	LEAQ(id.Offset(8), at) // for a nil cell, read the wanted id instead
	TESTQ(cell, cell)
	CMOVQNE(cell, at)
	MOVQ(Mem{Base: at, Disp: -8}, differs)
	XORQ(id, differs)
	TESTQ(cell, cell)
	CMOVQEQ(at, differs) // an address is not 0
	return differs
}

func emitProbeWeights() {
	TEXT("probeWeightsSSE", NOSPLIT, "func(dst *float32, dim int, cells **float32, ids *uint64, n int) uint64")
	Pragma("noescape")
	Doc("probeWeightsSSE is the SSE implementation of ProbeWeights.")
	dst, dim := Load(Param("dst"), GP64()), Load(Param("dim"), GP64())
	cells, ids := Load(Param("cells"), GP64()), Load(Param("ids"), GP64())
	n := Load(Param("n"), GP64()).(reg.GPVirtual)
	cell, k, last := GP64(), GP64(), GP64()
	w := XMM()
	LEAQ(Mem{Base: dim, Disp: -4}, last)
	missed := newMissSet()
	emitIndexLoop(n, func(i reg.GPVirtual) {
		MOVQ(Mem{Base: cells, Index: i, Scale: 8}, cell)
		miss := emitCompareID(cell, Mem{Base: ids, Index: i, Scale: 8})
		TESTQ(miss, miss)
		CMOVQNE(dst, cell) // for a missed id, copy the destination to itself
		missed.next(miss)
		XORQ(k, k)
		CMPQ(last, Imm(0))
		JL(LabelRef("one"))
		Label("four")
		MOVUPS(Mem{Base: cell, Index: k, Scale: 4}, w)
		MOVUPS(w, Mem{Base: dst, Index: k, Scale: 4})
		ADDQ(Imm(4), k)
		CMPQ(k, last)
		JLE(LabelRef("four"))
		CMPQ(k, dim)
		JE(LabelRef("next"))
		// Copy the last four values, which may overlap those already copied.
		MOVUPS(Mem{Base: cell, Index: last, Scale: 4}, w)
		MOVUPS(w, Mem{Base: dst, Index: last, Scale: 4})
		JMP(LabelRef("next"))
		Label("one")
		MOVSS(Mem{Base: cell, Index: k, Scale: 4}, w)
		MOVSS(w, Mem{Base: dst, Index: k, Scale: 4})
		INCQ(k)
		CMPQ(k, dim)
		JLT(LabelRef("one"))
		Label("next")
		LEAQ(Mem{Base: dst, Index: dim, Scale: 4}, dst)
	})
	Store(missed.set, ReturnIndex(0))
	RET()
}

func emitProbeMarked() {
	TEXT("probeMarkedSSE", NOSPLIT, "func(cells **float32, ids *uint64, rows *int32, marks *uint64, words int, n int) uint64")
	Pragma("noescape")
	Doc("probeMarkedSSE is the SSE implementation of ProbeMarked.")
	cells, ids := Load(Param("cells"), GP64()), Load(Param("ids"), GP64())
	rows, marks := Load(Param("rows"), GP64()), Load(Param("marks"), GP64())
	words, n := Load(Param("words"), GP64()), Load(Param("n"), GP64()).(reg.GPVirtual)
	cell, row, word, inside := GP64(), GP64(), GP64(), GP64()
	missed := newMissSet()
	emitIndexLoop(n, func(i reg.GPVirtual) {
		MOVQ(Mem{Base: cells, Index: i, Scale: 8}, cell)
		miss := emitCompareID(cell, Mem{Base: ids, Index: i, Scale: 8})
		MOVL(Mem{Base: rows, Index: i, Scale: 4}, row.As32())
		MOVQ(row, word)
		SHRQ(Imm(6), word)
		CMPQ(word, words)
		SBBQ(inside, inside) // all ones if the bitmap has the row's word
		ANDQ(inside, word)
		ANDQ(Mem{Base: marks, Index: word, Scale: 8}, inside)
		BTQ(row, inside)
		CMOVQCC(missed.bit, miss)
		missed.next(miss)
	})
	Store(missed.set, ReturnIndex(0))
	RET()
}
