package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// Indexes into kernel.normalTerms.
const (
	atanhTerms = 0
	cosTerms   = 10
	otherTerms = 21
)

// emitRandomNormals emits the loop of Level.Normals, with each operation rounded as in the plain Go loop. It processes two
// vectors at a time. Every step depends on the previous one, so two take little longer than one.
func emitRandomNormals(wide bool) {
	name, count := "normals256", 8
	vector, half32 := YMM, XMM
	or, load := func(ops ...Op) { VPOR(ops[0], ops[1], ops[2]) }, VMOVDQU
	if wide {
		name, count = "normals512", 16
		vector, half32 = ZMM, YMM
		or, load = func(ops ...Op) { VPORQ(ops...) }, func(from, to Op) { VMOVDQU64(from, to) }
	}
	TEXT(name, NOSPLIT, "func(dst *float32, bits *uint64, terms *float64, blocks int, scale float32)")
	Pragma("noescape")
	Doc(fmt.Sprintf("%s implements Level.Normals for %d·blocks values. terms points to normalTerms.", name, count))
	dst := Load(Param("dst"), GP64())
	bits := Load(Param("bits"), GP64())
	terms := Load(Param("terms"), GP64())
	n := Load(Param("blocks"), GP64())
	at, err := Param("scale").Resolve()
	if err != nil {
		panic(err)
	}
	scale := half32()
	VBROADCASTSS(at.Addr, scale)

	// vectors holds one intermediate value for both vectors of numbers, or a single constant vector that both share.
	type vectors []VecVirtual
	of := func(v vectors, i int) VecVirtual { return v[min(i, len(v)-1)] }
	term := func(i int) vectors {
		v := vector()
		VBROADCASTSD(Mem{Base: terms, Disp: 8 * i}, v)
		return vectors{v}
	}
	const (
		ln2Hi = otherTerms + iota
		ln2Lo
		rootHalf
		pi
		half
		fraction
		twoFractions
		minusTwo
		whole
		signed
		bias
	)
	each := func(do func(i int, z VecVirtual)) vectors {
		z := make(vectors, 2)
		for i := range z {
			z[i] = vector()
			do(i, z[i])
		}
		return z
	}
	op := func(do func(...Op), x, y vectors) vectors { // op applies a binary instruction to x and y, in that order
		return each(func(i int, z VecVirtual) { do(of(y, i), of(x, i), z) })
	}
	shift := func(do func(...Op), by uint8, x vectors) vectors {
		return each(func(i int, z VecVirtual) { do(U8(by), x[i], z) })
	}
	// series evaluates the polynomial in z with count coefficients, highest degree first.
	series := func(z vectors, first, count int) vectors {
		p := term(first)
		for i := 1; i < count; i++ {
			p = op(VADDPD, op(VMULPD, z, p), term(first+i))
		}
		return p
	}

	Label("block")
	u := each(func(i int, z VecVirtual) { load(Mem{Base: bits, Disp: 4 * count * i}, z) })
	low := shift(VPSRLQ, 32, shift(VPSLLQ, 32, u))
	u = shift(VPSRLQ, 32, u)
	integer := func(v vectors) vectors { return op(VSUBPD, op(or, v, term(whole)), term(whole)) }
	x := op(VMULPD, op(VADDPD, integer(u), term(half)), term(fraction))

	// Compute ln x from x = f·2ᵏ with √½ ≤ f < √2.
	k := shift(VPSRLQ, 52, x)
	f := shift(VPSRLQ, 12, shift(VPSLLQ, 12, x))
	f = op(or, f, term(half)) // set the exponent so that ½ ≤ f < 1
	bound := term(rootHalf)[0]
	for i := range f {
		const less = 0x11 // predicate for a less-than comparison that raises no exception on NaN
		if wide {
			small, all := K(), vector()
			VCMPPD(U8(less), bound, f[i], small)
			VADDPD(f[i], f[i], small, f[i])
			VPTERNLOGD(U8(0xff), all, all, all)
			VPADDQ(all, k[i], small, k[i]) // decrement k in the lanes where f was doubled
		} else {
			small, more := vector(), vector()
			VCMPPD(U8(less), bound, f[i], small)
			VANDPD(small, f[i], more)
			VADDPD(more, f[i], f[i])
			VPADDQ(small, k[i], k[i])
		}
	}
	k = op(VPADDQ, k, term(signed))                         // k still includes the exponent's bias, which the next line subtracts
	k = op(VSUBPD, op(VSUBPD, k, term(signed)), term(bias)) // both subtractions are exact
	one := term(cosTerms + 10)
	s := op(VDIVPD, op(VSUBPD, f, one), op(VADDPD, f, one))
	z := op(VMULPD, s, s)
	p := op(VMULPD, z, series(z, atanhTerms, 10))
	s = op(VADDPD, s, s)
	m := op(VADDPD, s, op(VMULPD, s, p))
	log := op(VADDPD, op(VMULPD, k, term(ln2Hi)), op(VADDPD, m, op(VMULPD, k, term(ln2Lo))))
	square := op(VMULPD, log, term(minusTwo))
	root := each(func(i int, z VecVirtual) { VSQRTPD(square[i], z) })

	t := op(VMULPD, op(VSUBPD, term(half), op(VMULPD, integer(low), term(twoFractions))), term(pi))
	cos := op(VMULPD, t, series(op(VMULPD, t, t), cosTerms, 11))
	for i, v := range op(VMULPD, root, cos) {
		number := half32()
		if wide {
			VCVTPD2PS(v, number)
		} else {
			VCVTPD2PSY(v, number)
		}
		VMULPS(scale, number, number)
		VMOVUPS(number, Mem{Base: dst, Disp: 2 * count * i})
	}
	ADDQ(U32(8*count), bits)
	ADDQ(U32(4*count), dst)
	DECQ(n)
	JNZ(LabelRef("block"))
	VZEROUPPER()
	RET()
}
