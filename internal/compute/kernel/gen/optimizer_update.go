package main

import (
	"strings"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// An update is an optimizer's loop over the values of a row. No multiplication is fused with an addition, so every
// level gives the same bits as the Go loop. Hyper-parameters are passed in an array whose last four entries are numeric
// limits.
type update struct {
	name, doc string
	optimizer string   // name of the Go type that the loop implements, for doc comments
	ptrs      []string // names of the state pointers, in addition to w and grad
	body      func(u arithmetic)
}

// Indexes of the limits in the hyper-parameter array: the largest float32, its negative, the smallest normal float32,
// and the bit mask for absolute values.
const (
	largest = 12 + iota
	lowest
	smallest
	magnitude
)

// arithmetic emits the operations of an update, on registers of one width.
type arithmetic struct {
	w      width
	ptr    map[string]Register
	from   Register // register with the index of the vector's first value; nil means index 0
	params Register
	lanes  VecVirtual
	kept   map[string]VecVirtual // results whose store is deferred; nil if store writes immediately
	limits [4]VecVirtual         // registers that hold the four limits; nil if they are loaded on each use
}

// hold loads the limits into registers. It does so only at AVX2, where that pays off.
func (u *arithmetic) hold() {
	if u.w.bytes == 32 {
		u.limits = [4]VecVirtual{u.p(largest), u.p(lowest), u.p(smallest), u.p(magnitude)}
	}
}

func (u arithmetic) at(name string) vec {
	m := Mem{Base: u.ptr[name]}
	if u.from != nil {
		m.Index, m.Scale = u.from, 4
	}
	return vec{w: u.w, at: m, lanes: u.lanes}
}

func (u arithmetic) load(name string) VecVirtual { return u.at(name).load() }

func (u arithmetic) store(name string, x VecVirtual) {
	if u.kept != nil {
		u.kept[name] = x
		return
	}
	u.at(name).store(x)
}

// p returns hyper-parameter i, broadcast to all lanes.
func (u arithmetic) p(i int) VecVirtual {
	if i >= largest {
		if held := u.limits[i-largest]; held != nil {
			return held
		}
	}
	r := u.w.reg()
	VBROADCASTSS(Mem{Base: u.params, Disp: 4 * i}, r)
	return r
}

func (u arithmetic) op(emit func(...Op), b, a VecVirtual) VecVirtual {
	r := u.w.reg()
	emit(b, a, r)
	return r
}

func (u arithmetic) add(a, b VecVirtual) VecVirtual { return u.op(VADDPS, b, a) }
func (u arithmetic) sub(a, b VecVirtual) VecVirtual { return u.op(VSUBPS, b, a) }
func (u arithmetic) mul(a, b VecVirtual) VecVirtual { return u.op(VMULPS, b, a) }
func (u arithmetic) div(a, b VecVirtual) VecVirtual { return u.op(VDIVPS, b, a) }

func (u arithmetic) sqrt(a VecVirtual) VecVirtual {
	r := u.w.reg()
	VSQRTPS(a, r)
	return r
}

// clip clamps x to the finite float32 range. NaN is preserved.
func (u arithmetic) clip(x VecVirtual) VecVirtual {
	return u.op(VMAXPS, u.op(VMINPS, x, u.p(largest)), u.p(lowest))
}

// choose compares a and b with the predicate in each lane. The result takes a lane from the vector yes where the
// predicate holds, and from the last argument elsewhere.
func (u arithmetic) choose(predicate uint8, a, b, yes, other VecVirtual) VecVirtual {
	r := u.w.reg()
	if u.w.bytes == 64 {
		k := K()
		VCMPPS(U8(predicate), b, a, k)
		VMOVAPS(other, r)
		VMOVAPS(yes, k, r)
		return r
	}
	m := YMM()
	VCMPPS(U8(predicate), b, a, m)
	VBLENDVPS(m, yes, other, r)
	return r
}

// Comparison predicates for choose. All are quiet, so NaN raises no exception.
const (
	less       = 0x11
	lessEqual  = 0x12
	greater    = 0x1e
	notEqualOr = 0x04 // not equal, or unordered (NaN)
)

func (u arithmetic) and(a, b VecVirtual) VecVirtual {
	if u.w.bytes == 64 {
		return u.op(VPANDD, b, a)
	}
	return u.op(VANDPS, b, a)
}

func (u arithmetic) abs(x VecVirtual) VecVirtual { return u.and(x, u.p(magnitude)) }

// moment returns clip(x), with denormal values flushed to 0.
func (u arithmetic) moment(x VecVirtual) VecVirtual {
	return u.choose(less, u.abs(x), u.p(smallest), zero(u.w)[0], u.clip(x))
}

// gradient returns clip(g + l2·w), where l2 is hyper-parameter 1.
func (u arithmetic) gradient(w VecVirtual) VecVirtual {
	return u.clip(u.add(u.load("grad"), u.mul(u.p(1), w)))
}

// step stores clip(w - eta·q), where eta is hyper-parameter 0.
func (u arithmetic) step(w, q VecVirtual) {
	u.store("w", u.clip(u.sub(w, u.mul(u.p(0), q))))
}

var updates = []update{
	{
		name: "sgd", optimizer: "optim.SGD", doc: "params starts with the learning rate and L2.",
		body: func(u arithmetic) {
			w := u.load("w")
			u.step(w, u.gradient(w))
		},
	},
	{
		name: "momentum", optimizer: "optim.Momentum", doc: "params starts with the learning rate, L2 and Momentum.", ptrs: []string{"v"},
		body: func(u arithmetic) {
			w := u.load("w")
			d := u.gradient(w)
			v := u.moment(u.add(u.mul(u.p(2), u.load("v")), d))
			u.store("v", v)
			u.step(w, v)
		},
	},
	{
		name: "adagrad", optimizer: "optim.Adagrad", doc: "params starts with the learning rate, L2 and Epsilon.", ptrs: []string{"n"},
		body: func(u arithmetic) {
			w := u.load("w")
			d := u.gradient(w)
			n := u.clip(u.add(u.load("n"), u.mul(d, d)))
			u.store("n", n)
			u.step(w, u.clip(u.div(d, u.add(u.sqrt(n), u.p(2)))))
		},
	},
	{
		name: "boostedAdagrad", optimizer: "optim.Adagrad with a boost", ptrs: []string{"n", "m"},
		doc: "params starts with the learning rate's scale, L2, Epsilon, the decay of n, the learning rate, the boost and the decay of m.",
		body: func(u arithmetic) {
			w, m := u.load("w"), u.load("m")
			d := u.gradient(w)
			n := u.moment(u.add(u.mul(u.p(3), u.load("n")), u.mul(d, d)))
			u.store("n", n)
			eta := u.clip(u.mul(u.p(0), u.add(u.p(4), u.mul(u.p(5), u.abs(m)))))
			step := u.mul(eta, u.clip(u.div(d, u.add(u.sqrt(n), u.p(2)))))
			u.store("w", u.clip(u.sub(w, step)))
			u.store("m", u.moment(u.sub(u.mul(u.p(6), m), step)))
		},
	},
	{
		name: "rmsprop", optimizer: "optim.RMSProp", doc: "params starts with the learning rate, L2, Epsilon, Rho and 1-Rho.", ptrs: []string{"n"},
		body: func(u arithmetic) {
			w := u.load("w")
			d := u.gradient(w)
			n := u.moment(u.add(u.mul(u.p(3), u.load("n")), u.mul(u.p(4), u.clip(u.mul(d, d)))))
			u.store("n", n)
			u.step(w, u.clip(u.div(d, u.add(u.sqrt(n), u.p(2)))))
		},
	},
	{
		name: "adam", optimizer: "optim.Adam", doc: "params starts with the learning rate, L2, Epsilon, Beta1, 1-Beta1, Beta2, 1-Beta2, and the bias corrections of m and v.", ptrs: []string{"m", "v"},
		body: func(u arithmetic) {
			w := u.load("w")
			d := u.gradient(w)
			m := u.moment(u.add(u.mul(u.p(3), u.load("m")), u.mul(u.p(4), d)))
			v := u.moment(u.add(u.mul(u.p(5), u.load("v")), u.mul(u.p(6), u.clip(u.mul(d, d)))))
			u.store("m", m)
			u.store("v", v)
			root := u.sqrt(u.clip(u.mul(v, u.p(8))))
			u.step(w, u.clip(u.div(u.clip(u.mul(m, u.p(7))), u.add(root, u.p(2)))))
		},
	},
	{
		name: "ftrl", optimizer: "optim.FTRL", doc: "params starts with the gradient scale, Alpha, Beta, L1, L2 and -L1.", ptrs: []string{"z", "n"},
		body: func(u arithmetic) {
			w, z, n, g := u.load("w"), u.load("z"), u.load("n"), u.load("grad")
			ni := u.clip(u.add(n, u.mul(g, g)))
			root := u.sqrt(ni)
			sigma := u.clip(u.div(u.sub(root, u.sqrt(n)), u.p(1)))
			zi := u.clip(u.sub(u.clip(u.add(z, u.clip(u.mul(u.p(0), g)))), u.clip(u.mul(sigma, w))))
			none := zero(u.w)[0]
			u.store("n", u.choose(notEqualOr, g, none, ni, n))
			u.store("z", u.choose(notEqualOr, g, none, zi, z))
			d := u.clip(u.add(u.div(u.add(u.p(2), root), u.p(1)), u.p(4)))
			// The numerator is -(z - sign(z)·L1).
			top := u.choose(greater, zi, u.p(3), u.sub(u.p(3), zi), u.sub(u.p(5), zi))
			next := u.clip(u.div(top, d))
			next = u.choose(lessEqual, u.abs(zi), u.p(3), none, next)
			u.store("w", u.choose(notEqualOr, g, none, next, w))
		},
	},
}

func (op update) emit(bytes int) {
	name := op.name + "256"
	if bytes == 64 {
		name = op.name + "512"
	}
	ptrs := append([]string{"w"}, append(append([]string{}, op.ptrs...), "grad")...)
	TEXT(name, NOSPLIT, "func("+strings.Join(ptrs, ", ")+", params *float32, count int)")
	Pragma("noescape")
	Doc(name+" applies one step of "+op.optimizer+" to count weights.", op.doc)
	u := arithmetic{w: width{bytes: bytes}, ptr: map[string]Register{}}
	for _, p := range ptrs {
		u.ptr[p] = Load(Param(p), GP64())
	}
	u.params = Load(Param("params"), GP64())
	n := Load(Param("count"), GP64())
	u.hold()
	Label("whole")
	CMPQ(n, U32(uint32(bytes/4)))
	JL(LabelRef("tail"))
	op.body(u)
	for _, p := range ptrs {
		ADDQ(U32(uint32(bytes)), u.ptr[p])
	}
	SUBQ(U32(uint32(bytes/4)), n)
	JMP(LabelRef("whole"))
	Label("tail")
	TESTQ(n, n)
	JZ(LabelRef("done"))
	if bytes == 64 {
		u.w.mask = tailMask(n)
	} else {
		at := GP64()
		LEAQ(laneTable, at)
		NEGQ(n)
		u.lanes = YMM()
		VMOVDQU(Mem{Base: at, Index: n, Scale: 4, Disp: 32}, u.lanes)
	}
	op.body(u)
	Label("done")
	VZEROUPPER()
	RET()
}

// emitRows is like emit, for many rows that are each at least one vector long. If a row's length is not a multiple of
// the vector length, its last vector overlaps the previous one. The overlap is computed twice, both times from the old
// values.
func (op update) emitRows(bytes int) {
	name := op.name + "Rows256"
	if bytes == 64 {
		name = op.name + "Rows512"
	}
	TEXT(name, NOSPLIT, "func(rows, grads **float32, n, dim int, params *float32)")
	Pragma("noescape")
	Doc(name+" applies one step of "+op.optimizer+" to n rows. Each row holds dim weights, followed by their state.", op.doc)
	rows, grads := Load(Param("rows"), GP64()), Load(Param("grads"), GP64())
	n, dim := Load(Param("n"), GP64()), Load(Param("dim"), GP64())
	u := arithmetic{w: width{bytes: bytes}, ptr: map[string]Register{"w": GP64(), "grad": GP64()}}
	for _, p := range op.ptrs {
		u.ptr[p] = GP64()
	}
	u.params = Load(Param("params"), GP64())
	u.hold()
	lanes := bytes / 4
	last, from := GP64(), GP64() // These registers hold the start of a row's final vector, and the start of the current vector.
	LEAQ(Mem{Base: dim, Disp: -lanes}, last)
	loop := func(label string, rest bool) {
		Label(label)
		MOVQ(Mem{Base: rows}, u.ptr["w"])
		MOVQ(Mem{Base: grads}, u.ptr["grad"])
		before := u.ptr["w"]
		for _, p := range op.ptrs {
			LEAQ(Mem{Base: before, Index: dim, Scale: 4}, u.ptr[p])
			before = u.ptr[p]
		}
		end := u
		end.from, end.kept = last, map[string]VecVirtual{}
		if rest {
			op.body(end)
		}
		XORQ(from, from)
		Label(label + "Vector")
		whole := u
		whole.from = from
		op.body(whole)
		ADDQ(U32(uint32(lanes)), from)
		CMPQ(from, last)
		JLE(LabelRef(label + "Vector"))
		for _, p := range append([]string{"w"}, op.ptrs...) {
			if x, ok := end.kept[p]; ok {
				end.at(p).store(x)
			}
		}
		ADDQ(Imm(8), rows)
		ADDQ(Imm(8), grads)
		DECQ(n)
		JNZ(LabelRef(label))
	}
	TESTQ(U32(uint32(lanes-1)), dim)
	JNZ(LabelRef("rest"))
	loop("whole", false)
	VZEROUPPER()
	RET()
	loop("rest", true)
	VZEROUPPER()
	RET()
}

// laneTable holds lane masks. The mask at byte offset 4·(8-n) selects the first n of 8 lanes.
var laneTable Mem

func emitOptimizerRowUpdates() {
	laneTable = GLOBL("lanes", RODATA|NOPTR)
	for i := range 16 {
		ones := uint32(0)
		if i < 8 {
			ones = 0xffffffff
		}
		DATA(4*i, U32(ones))
	}
	for _, op := range updates {
		op.emit(64)
		op.emit(32)
		if op.name != "adam" { // Adam's hyper-parameters differ between rows
			op.emitRows(64)
			op.emitRows(32)
		}
	}
}
