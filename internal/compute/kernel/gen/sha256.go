package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// sha256x8 emits the code of kernel.SHA256EightMessages. Each 32-bit lane holds one message, and all vector registers are in use.
// AVX-512's rotations and ternary logic then do the slow operations of SHA-256 for eight messages at once.
func sha256x8() {
	TEXT("sha256x8", NOSPLIT, "func(state *uint32, messages **byte, blocks int, constants *uint32, swap *byte)")
	Pragma("noescape")
	Doc("sha256x8 updates the SHA-256 states of eight messages in parallel, with the given number of 64-byte blocks of each.",
		"state holds eight words, each with one lane per message. constants points to the 64 round constants.",
		"swap points to the 32 shuffle indexes that reverse the bytes of each word.")
	state := Load(Param("state"), GP64())
	messages := Load(Param("messages"), GP64())
	blocks := Load(Param("blocks"), GP64())
	constants := Load(Param("constants"), GP64())
	swap := Load(Param("swap"), GP64())

	y := []VecPhysical{Y0, Y1, Y2, Y3, Y4, Y5, Y6, Y7, Y8, Y9, Y10, Y11, Y12, Y13, Y14, Y15,
		Y16, Y17, Y18, Y19, Y20, Y21, Y22, Y23, Y24, Y25, Y26, Y27, Y28, Y29, Y30, Y31}
	s, w, t := y[:8], y[8:24], y[24:32]
	for i := range s {
		VMOVDQU32(Mem{Base: state, Disp: 32 * i}, s[i])
	}
	offset := GP64()
	XORQ(offset, offset)

	Label("block")
	VMOVDQU32(Mem{Base: swap}, t[7])
	p := GP64()
	// Half of a message's block is a row of eight words. Transpose these rows, so that each vector holds the same word
	// of all eight messages.
	for half := range 2 {
		out := w[8*half : 8*half+8]
		for lane := range out {
			MOVQ(Mem{Base: messages, Disp: 8 * lane}, p)
			VMOVDQU32(Mem{Base: p, Index: offset, Scale: 1, Disp: 32 * half}, out[lane])
			VPSHUFB(t[7], out[lane], out[lane])
		}
		for q := range 2 { // transpose four messages at a time
			r := out[4*q : 4*q+4]
			VPUNPCKLDQ(r[1], r[0], t[0])
			VPUNPCKHDQ(r[1], r[0], t[1])
			VPUNPCKLDQ(r[3], r[2], t[2])
			VPUNPCKHDQ(r[3], r[2], t[3])
			VPUNPCKLQDQ(t[2], t[0], r[0])
			VPUNPCKHQDQ(t[2], t[0], r[1])
			VPUNPCKLQDQ(t[3], t[1], r[2])
			VPUNPCKHQDQ(t[3], t[1], r[3])
		}
		for i := range 4 {
			VSHUFI32X4(U8(0), out[4+i], out[i], t[0])
			VSHUFI32X4(U8(3), out[4+i], out[i], out[4+i])
			VMOVDQA32(t[0], out[i])
		}
	}

	k, rounds := GP64(), GP64()
	MOVQ(constants, k)
	MOVQ(U32(3), rounds)
	// spun emits the xor of x rotated right by a, by b and by c. If shift is true, the third term is a right shift
	// instead.
	spun := func(x VecPhysical, a, b, c uint8, shift bool, into, u, v VecPhysical) {
		VPRORD(U8(a), x, into)
		VPRORD(U8(b), x, u)
		if shift {
			VPSRLD(U8(c), x, v)
		} else {
			VPRORD(U8(c), x, v)
		}
		VPTERNLOGD(U8(0x96), u, v, into)
	}
	round := func(i int) {
		at := func(n int) VecPhysical { return s[(n-i%8+8)%8] }
		a, b, c, d, e, f, g, h := at(0), at(1), at(2), at(3), at(4), at(5), at(6), at(7)
		VPADDD_BCST(Mem{Base: k, Disp: 4 * i}, h, h)
		VPADDD(w[i], h, h)
		spun(e, 6, 11, 25, false, t[0], t[1], t[2])
		VMOVDQA32(e, t[3])
		VPTERNLOGD(U8(0xca), g, f, t[3]) // SHA-256's Ch: bits of f where e is set, otherwise bits of g
		VPADDD(t[3], h, h)
		VPADDD(t[0], h, h)
		VPADDD(h, d, d)
		spun(a, 2, 13, 22, false, t[4], t[5], t[6])
		VMOVDQA32(a, t[7])
		VPTERNLOGD(U8(0xe8), c, b, t[7]) // SHA-256's Maj: the bitwise majority of a, b and c
		VPADDD(t[4], h, h)
		VPADDD(t[7], h, h)
	}

	Label("rounds")
	for i := range 16 {
		round(i)
		// Compute the message word for 16 rounds later.
		spun(w[(i+1)%16], 7, 18, 3, true, t[0], t[1], t[2])
		spun(w[(i+14)%16], 17, 19, 10, true, t[3], t[4], t[5])
		VPADDD(w[(i+9)%16], w[i], w[i])
		VPADDD(t[0], w[i], w[i])
		VPADDD(t[3], w[i], w[i])
	}
	ADDQ(Imm(64), k)
	DECQ(rounds)
	JNZ(LabelRef("rounds"))
	for i := range 16 {
		round(i)
	}
	for i := range s {
		VPADDD(Mem{Base: state, Disp: 32 * i}, s[i], s[i])
		VMOVDQU32(s[i], Mem{Base: state, Disp: 32 * i})
	}
	ADDQ(Imm(64), offset)
	DECQ(blocks)
	JNZ(LabelRef("block"))
	VZEROUPPER()
	RET()
}
