package main

import (
	"strings"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// A rowsOp is a loop over indexed rows of a table. It processes one vector of columns at a time, so that sums over rows
// stay in registers.
//
// Three fields list its pointer parameters by how they are addressed: the field rows those addressed through the index,
// the field ranks those addressed by the loop counter, and the field sums those addressed by the column only.
type rowsOp struct {
	name, doc         string
	rows, ranks, sums []string
	scale             bool // scale is true if the function has a scale parameter. The function then only reads the parameters listed in sums.
	// ranksStride is true if the function takes a row stride for the parameters listed in ranks. Otherwise their rows
	// are contiguous.
	ranksStride bool
	body        func(w width, x, scale VecVirtual, sum map[string]VecVirtual, at func(name string) vec)
}

var rowsOps = []rowsOp{
	{
		name: "gatherRows", doc: "writes each indexed row, scaled by its value in x, to the next row of dst. It computes 0 + x·row.", ranks: []string{"dst"}, rows: []string{"rows"},
		body: func(w width, x, _ VecVirtual, _ map[string]VecVirtual, at func(string) vec) {
			t := zero(w)[0]
			w.fma(at("rows").load(), x, t)
			at("dst").store(t)
		},
	},
	{
		name: "sumFactors", doc: "computes t = x·row for each indexed row, and adds t to sum and t² to squares.", sums: []string{"sum", "squares"}, rows: []string{"rows"},
		body: func(w width, x, _ VecVirtual, sum map[string]VecVirtual, at func(string) vec) {
			t := at("rows").load()
			w.mul(t, x, t)
			w.add(t, sum["sum"], sum["sum"])
			w.fma(t, t, sum["squares"])
		},
	},
	{
		name: "gatherFactors", doc: "writes t = x·row to dst for each indexed row, and adds t to sum and t² to squares.", ranks: []string{"dst"}, sums: []string{"sum", "squares"}, rows: []string{"rows"},
		body: func(w width, x, _ VecVirtual, sum map[string]VecVirtual, at func(string) vec) {
			t := zero(w)[0]
			w.fma(at("rows").load(), x, t)
			at("dst").store(t)
			w.add(t, sum["sum"], sum["sum"])
			w.fma(t, t, sum["squares"])
		},
	},
	{
		name: "scatterRows", doc: "adds x[j] times row j of d to row index[j] of grads, for each j.", rows: []string{"grads"}, ranks: []string{"d"}, ranksStride: true,
		body: func(w width, x, _ VecVirtual, _ map[string]VecVirtual, at func(string) vec) {
			g := at("grads").load()
			w.fma(at("d").load(), x, g)
			at("grads").store(g)
		},
	},
	{
		name: "scatterFactors", doc: "adds scale·x·(sum − x·row) to each indexed row of grads.", rows: []string{"grads", "rows"}, sums: []string{"sum"}, scale: true,
		body: func(w width, x, scale VecVirtual, sum map[string]VecVirtual, at func(string) vec) {
			g := at("grads").load()
			factors(w, x, scale, sum["sum"], at("rows").load(), g)
			at("grads").store(g)
		},
	},
	{
		name: "scatterBoth", doc: "adds scale·x·(sum − x·row) and then x·d to each indexed row of grads.", rows: []string{"grads", "rows"}, sums: []string{"sum"}, ranks: []string{"d"}, ranksStride: true, scale: true,
		body: func(w width, x, scale VecVirtual, sum map[string]VecVirtual, at func(string) vec) {
			g := at("grads").load()
			factors(w, x, scale, sum["sum"], at("rows").load(), g)
			w.fma(at("d").load(), x, g)
			at("grads").store(g)
		},
	},
}

// factors adds scale·x·(sum − x·row) to g.
func factors(w width, x, scale, sum, row, g VecVirtual) {
	t, both := w.reg(), w.reg()
	VMOVAPS(sum, t)
	VFNMADD231PS(row, x, t)
	w.mul(scale, x, both)
	w.fma(t, both, g)
}

// order returns the operation's pointer parameters in the order of its signature.
func (op rowsOp) order() []string {
	switch {
	case op.name == "gatherRows":
		return []string{"dst", "rows"}
	case op.name == "sumFactors":
		return []string{"sum", "squares", "rows"}
	case op.name == "gatherFactors":
		return []string{"dst", "sum", "squares", "rows"}
	case op.name == "scatterRows":
		return []string{"grads", "d"}
	case op.name == "scatterFactors":
		return []string{"grads", "rows", "sum"}
	}
	return []string{"grads", "rows", "sum", "d"}
}

func (op rowsOp) emit(bytes int) {
	name, maskType := op.name+"256", "*int32"
	if bytes == 64 {
		name, maskType = op.name+"512", "uint32"
	}
	signature := "func(" + strings.Join(op.order(), ", ") + " *float32, index *int32, x *float32, n, stride"
	if op.ranksStride {
		signature += ", dstride"
	}
	signature += ", dim int"
	if op.scale {
		signature += ", scale float32"
	}
	TEXT(name, NOSPLIT, signature+", mask "+maskType+")")
	Pragma("noescape")
	Doc(name+" "+op.doc, "Strides are in bytes. mask selects the columns after the last full vector.")
	w := width{bytes: bytes}
	ptr := map[string]Register{}
	for _, p := range op.order() {
		ptr[p] = Load(Param(p), GP64())
	}
	dim := Load(Param("dim"), GP64())
	var scale VecVirtual
	if op.scale {
		at, err := Param("scale").Resolve()
		if err != nil {
			panic(err)
		}
		scale = w.reg()
		VBROADCASTSS(at.Addr, scale)
	}
	// loop emits one pass over all rows, for one vector of columns.
	loop := func(label string, w width, lanes VecVirtual) {
		load := func(m Mem, to VecVirtual) {
			if lanes != nil {
				VMASKMOVPS(m, lanes, to)
			} else if w.mask != nil {
				VMOVUPS_Z(m, w.mask, to)
			} else {
				VMOVUPS(m, to)
			}
		}
		sum := map[string]VecVirtual{}
		for _, s := range op.sums {
			sum[s] = w.reg()
			load(Mem{Base: ptr[s]}, sum[s])
		}
		index := Load(Param("index"), GP64())
		xs := Load(Param("x"), GP64())
		n := Load(Param("n"), GP64())
		rank := map[string]Register{}
		for _, p := range op.ranks {
			r := GP64()
			MOVQ(ptr[p], r)
			rank[p] = r
		}
		Label(label)
		row := GP64()
		MOVLQSX(Mem{Base: index}, row)
		at, err := Param("stride").Resolve()
		if err != nil {
			panic(err)
		}
		IMULQ(at.Addr, row)
		x := w.reg()
		VBROADCASTSS(Mem{Base: xs}, x)
		op.body(w, x, scale, sum, func(p string) vec {
			v := vec{w: w, at: Mem{Base: ptr[p], Index: row, Scale: 1}, lanes: lanes}
			if r, ok := rank[p]; ok {
				v.at = Mem{Base: r}
			}
			return v
		})
		for _, p := range op.ranks {
			if op.ranksStride {
				at, err := Param("dstride").Resolve()
				if err != nil {
					panic(err)
				}
				ADDQ(at.Addr, rank[p])
				continue
			}
			by := Load(Param("dim"), GP64())
			LEAQ(Mem{Base: rank[p], Index: by, Scale: 4}, rank[p])
		}
		ADDQ(U32(4), index)
		ADDQ(U32(4), xs)
		DECQ(n)
		JNZ(LabelRef(label))
		for _, s := range op.sums {
			if op.scale {
				continue
			}
			m := Mem{Base: ptr[s]}
			switch {
			case lanes != nil:
				VMASKMOVPS(sum[s], lanes, m)
			case w.mask != nil:
				VMOVUPS(sum[s], w.mask, m)
			default:
				VMOVUPS(sum[s], m)
			}
		}
	}
	Label("columns")
	CMPQ(dim, U32(uint32(bytes/4)))
	JL(LabelRef("rest"))
	loop("row", w, nil)
	for _, p := range op.order() {
		ADDQ(U32(uint32(bytes)), ptr[p])
	}
	SUBQ(U32(uint32(bytes/4)), dim)
	JMP(LabelRef("columns"))
	Label("rest")
	TESTQ(dim, dim)
	JZ(LabelRef("done"))
	if bytes == 64 {
		bits := Load(Param("mask"), GP32())
		k := K()
		KMOVW(bits, k)
		w.mask = k
		loop("tail", w, nil)
	} else {
		at := Load(Param("mask"), GP64())
		lanes := YMM()
		VMOVDQU(Mem{Base: at}, lanes)
		loop("tail", w, lanes)
	}
	Label("done")
	VZEROUPPER()
	RET()
}

// emitDotRows emits the loop that adds the dot product of each indexed row with q to dst.
func emitDotRows(bytes int) {
	name, maskType := "dotRows256", "*int32"
	if bytes == 64 {
		name, maskType = "dotRows512", "uint32"
	}
	TEXT(name, NOSPLIT, "func(dst, q, rows *float32, index *int32, n, stride, dim int, mask "+maskType+")")
	Pragma("noescape")
	Doc(name+" adds the dot product of q and row index[j] to dst[j], for each j.", "The stride is in bytes. mask selects the columns after the last full vector.")
	param := func(name string) Register { return Load(Param(name), GP64()) }
	dst, q, rows, index, n, stride, whole := param("dst"), param("q"), param("rows"), param("index"), param("n"), param("stride"), param("dim")
	rest := GP64()
	MOVQ(whole, rest)
	ANDQ(U32(uint32(bytes/4-1)), rest)
	SUBQ(rest, whole)
	w := width{bytes: bytes}
	tail := vec{w: w}
	if bytes == 64 {
		k := K()
		KMOVW(Load(Param("mask"), GP32()), k)
		tail.w.mask = k
	} else {
		tail.lanes = YMM()
		VMOVDQU(Mem{Base: param("mask")}, tail.lanes)
	}
	row, column := GP64(), GP64()
	Label("row")
	MOVLQSX(Mem{Base: index}, row)
	IMULQ(stride, row)
	ADDQ(rows, row)
	XORQ(column, column)
	sum := zero(w)[0]
	madd := func(a vec) {
		b := a
		a.at, b.at = Mem{Base: row, Index: column, Scale: 4}, Mem{Base: q, Index: column, Scale: 4}
		w.fma(a.load(), b.load(), sum)
	}
	JMP(LabelRef("test"))
	Label("columns")
	madd(vec{w: w})
	ADDQ(U32(uint32(bytes/4)), column)
	Label("test")
	CMPQ(column, whole)
	JL(LabelRef("columns"))
	TESTQ(rest, rest)
	JZ(LabelRef("join"))
	madd(tail)
	Label("join")
	x := sumLanes(bytes, sum)
	VADDSS(Mem{Base: dst}, x, x)
	VMOVSS(x, Mem{Base: dst})
	ADDQ(U32(4), dst)
	ADDQ(U32(4), index)
	DECQ(n)
	JNZ(LabelRef("row"))
	VZEROUPPER()
	RET()
}

func emitRowLoops() {
	emitDotRows(64)
	emitDotRows(32)
	for _, op := range rowsOps {
		op.emit(64)
		op.emit(32)
	}
}
