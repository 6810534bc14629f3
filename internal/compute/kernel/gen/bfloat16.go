package main

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// Neither avo nor the Go assembler supports the bfloat16 instructions. Each is emitted as an otherwise unused
// placeholder instruction with the same operands, which spell then replaces with the encoded bytes.

// dotPairs emits VDPBF16PS. For each lane, it adds to acc the product of the odd bfloat16 values of x and y, then that
// of the even ones, each by a fused multiply-add.
func dotPairs(x, y, acc VecVirtual) { VFNMSUB231PS(x, y, acc) }

// roundToBFloat16 emits VCVTNE2PS2BF16, which rounds low into the lower 16 lanes of dst, and high into the upper 16.
func roundToBFloat16(low, high, dst VecVirtual) { VSCALEFPS(low, high, dst) }

var stands = regexp.MustCompile(`(?m)^\t(VFNMSUB231PS|VSCALEFPS) +Z(\d+), Z(\d+), Z(\d+)$`)

// encodeBFloat16Placeholders replaces the placeholders of bfloat16 instructions in the file that the flag -out names.
func encodeBFloat16Placeholders() error {
	path := flagValue("out")
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for _, other := range []string{"VFNMSUB231PS", "VSCALEFPS"} {
		if n := strings.Count(string(text), other); n != len(regexp.MustCompile(`\t`+other+` +Z\d+, Z\d+, Z\d+\n`).FindAllString(string(text), -1)) {
			return fmt.Errorf("%s: %s with other operands than three 512-bit registers", path, other)
		}
	}
	out := stands.ReplaceAllStringFunc(string(text), func(line string) string {
		m := stands.FindStringSubmatch(line)
		var r [3]int
		for i := range r {
			r[i], _ = strconv.Atoi(m[i+2])
		}
		name, opcode, prefix := "VDPBF16PS", 0x52, 2 // 2 encodes the opcode prefix F3
		if m[1] == "VSCALEFPS" {
			name, opcode, prefix = "VCVTNE2PS2BF16", 0x72, 3 // 3 encodes the opcode prefix F2
		}
		var b strings.Builder
		fmt.Fprintf(&b, "\t// %s Z%d, Z%d, Z%d\n\t", name, r[0], r[1], r[2])
		for i, v := range encodeEVEX(opcode, prefix, r[2], r[1], r[0]) {
			if i > 0 {
				b.WriteString("; ")
			}
			fmt.Fprintf(&b, "BYTE $0x%02x", v)
		}
		return b.String()
	})
	return os.WriteFile(path, []byte(out), 0o644)
}

// encodeEVEX encodes an instruction of opcode map 0F38 on 512-bit registers, W 0, unmasked: reg is the
// destination, vvvv the first source, rm the second.
func encodeEVEX(opcode, prefix, reg, vvvv, rm int) []int {
	not := func(v, bit int) int { return 1 - v>>bit&1 }
	return []int{
		0x62,
		not(reg, 3)<<7 | not(rm, 4)<<6 | not(rm, 3)<<5 | not(reg, 4)<<4 | 2,
		(^vvvv&15)<<3 | 4 | prefix,
		2<<5 | not(vvvv, 4)<<3,
		opcode,
		0xc0 | reg&7<<3 | rm&7,
	}
}

// emitPairRows512 emits a function that rounds two rows to bfloat16 and interleaves them, with the first row's value in the
// lower half of each 32 bits. The masks select up to 32 columns, and the rest become zero.
func emitPairRows512() {
	TEXT("pairRows512", NOSPLIT, "func(dst, src *float32, pairs, dstStride, srcStride int, mask0, mask1 uint32)")
	Pragma("noescape")
	Doc("pairRows512 rounds rows of up to 32 values to bfloat16, and interleaves each two rows of src into one row of dst.",
		"Both strides are the distance between consecutive rows, in bytes. If mask1 is 0, only 16 columns are written.")
	dst := Load(Param("dst"), GP64())
	src := Load(Param("src"), GP64())
	n := Load(Param("pairs"), GP64())
	ds := Load(Param("dstStride"), GP64())
	ss := Load(Param("srcStride"), GP64())
	k0, k1 := K(), K()
	m0 := Load(Param("mask0"), GP32())
	m1 := Load(Param("mask1"), GP32())
	KMOVW(m0, k0)
	KMOVW(m1, k1)
	order := ZMM()
	VMOVDQU16(interleavePermutation(), order)
	half := func(disp int, mask Register) {
		x, y := ZMM(), ZMM()
		VMOVUPS_Z(Mem{Base: src, Disp: disp}, mask, x)
		VMOVUPS_Z(Mem{Base: src, Disp: disp, Index: ss, Scale: 1}, mask, y)
		roundToBFloat16(x, y, x)
		VPERMW(x, order, x)
		VMOVUPS(x, Mem{Base: dst, Disp: disp})
	}
	for _, wide := range []bool{true, false} {
		label := "narrow"
		if wide {
			label = "wide"
			TESTL(m1, m1)
			JZ(LabelRef("narrow"))
		}
		Label(label)
		half(0, k0)
		if wide {
			half(64, k1)
		}
		LEAQ(Mem{Base: src, Index: ss, Scale: 2}, src)
		ADDQ(ds, dst)
		DECQ(n)
		JNZ(LabelRef(label))
		VZEROUPPER()
		RET()
	}
}

// interleavePermutation returns the permutation that interleaves lanes 0…15 with lanes 16…31.
func interleavePermutation() Mem {
	m := GLOBL("zipped", RODATA|NOPTR)
	for i := range 16 {
		DATA(4*i, U32(uint32(i)|uint32(i+16)<<16))
	}
	return m
}

// emitToBFloat16AVX512 emits a function that rounds values to bfloat16 and stores two per 32-bit word.
func emitToBFloat16AVX512() {
	TEXT("halve512", NOSPLIT, "func(dst, src *float32, n int)")
	Pragma("noescape")
	Doc("halve512 rounds n values to bfloat16 and stores them contiguously. If n is odd, it appends one zero.")
	dst := Load(Param("dst"), GP64())
	src := Load(Param("src"), GP64())
	n := Load(Param("n"), GP64())
	Label("whole")
	CMPQ(n, U32(32))
	JL(LabelRef("tail"))
	x, y := ZMM(), ZMM()
	VMOVUPS(Mem{Base: src}, x)
	VMOVUPS(Mem{Base: src, Disp: 64}, y)
	roundToBFloat16(x, y, x)
	VMOVUPS(x, Mem{Base: dst})
	ADDQ(U32(128), src)
	ADDQ(U32(64), dst)
	SUBQ(U32(32), n)
	JMP(LabelRef("whole"))
	Label("tail")
	TESTQ(n, n)
	JZ(LabelRef("done"))
	// Build the masks for the remaining n of 32 values, and then for their pairs.
	ones, low := GP64(), GP64()
	MOVQ(I32(-1), ones)
	BZHIQ(n, ones, low)
	k0, k1, k2 := K(), K(), K()
	KMOVW(low.As32(), k0)
	SHRQ(U8(16), low)
	KMOVW(low.As32(), k1)
	INCQ(n)
	SHRQ(U8(1), n)
	BZHIQ(n, ones, low)
	KMOVW(low.As32(), k2)
	VMOVUPS_Z(Mem{Base: src}, k0, x)
	VMOVUPS_Z(Mem{Base: src, Disp: 64}, k1, y)
	roundToBFloat16(x, y, x)
	VMOVUPS(x, k2, Mem{Base: dst})
	Label("done")
	VZEROUPPER()
	RET()
}

// bfloat16Rounder returns an emitter of code that rounds 8 values like toBFloat16. The values stay in float32 format.
func bfloat16Rounder() func(x VecVirtual) {
	ones := YMM()
	VPCMPEQD(ones, ones, ones)
	constant := func(right, left uint8) VecVirtual { // constant builds a bit mask by shifting an all-ones vector right and then left.
		v := YMM()
		VPSRLD(U8(right), ones, v)
		if left > 0 {
			VPSLLD(U8(left), v, v)
		}
		return v
	}
	one, almostHalf, magnitude := constant(31, 0), constant(17, 0), constant(1, 0)
	upper, exponent, quiet := constant(16, 16), constant(24, 23), constant(31, 22)
	zero := YMM()
	VPXOR(zero, zero, zero)
	return func(x VecVirtual) {
		r, not, small := YMM(), YMM(), YMM()
		VPSRLD(U8(16), x, r)
		VPAND(one, r, r)
		VPADDD(almostHalf, r, r)
		VPADDD(x, r, r)
		VPAND(upper, r, r)
		// A NaN keeps its upper half and becomes a quiet NaN.
		VCMPPS(U8(3), x, x, not)
		VPAND(exponent, x, small)
		VPAND(upper, x, x)
		VPOR(quiet, x, x)
		VBLENDVPS(not, x, r, x)
		// A denormal value keeps only its sign.
		VPCMPEQD(zero, small, small)
		VPAND(magnitude, small, small)
		VPANDN(x, small, x)
	}
}

// emitSwapPairs256 emits the vectorized form of swapPairs.
func emitSwapPairs256() {
	TEXT("swapHalves256", NOSPLIT, "func(dst, src *float32, blocks int)")
	Pragma("noescape")
	Doc("swapHalves256 rounds 8·blocks values to bfloat16 and swaps the two values of each adjacent pair.")
	dst := Load(Param("dst"), GP64())
	src := Load(Param("src"), GP64())
	n := Load(Param("blocks"), GP64())
	round := bfloat16Rounder()
	Label("block")
	x := YMM()
	VMOVUPS(Mem{Base: src}, x)
	round(x)
	VPERMILPS(U8(0xb1), x, x)
	VMOVUPS(x, Mem{Base: dst})
	ADDQ(Imm(32), src)
	ADDQ(Imm(32), dst)
	DECQ(n)
	JNZ(LabelRef("block"))
	VZEROUPPER()
	RET()
}

// emitSwapRows256 emits the vectorized form of swapRows, for eight columns.
func emitSwapRows256() {
	TEXT("swapRows256", NOSPLIT, "func(dst, src *float32, pairs, dstStride, srcStride int)")
	Pragma("noescape")
	Doc("swapRows256 rounds 8 values in each of 2·pairs rows to bfloat16, and swaps the two rows of each adjacent pair.",
		"It writes the rows of dst in ascending order. Strides are in bytes.")
	dst := Load(Param("dst"), GP64())
	src := Load(Param("src"), GP64())
	n := Load(Param("pairs"), GP64())
	ds := Load(Param("dstStride"), GP64())
	ss := Load(Param("srcStride"), GP64())
	round := bfloat16Rounder()
	Label("pair")
	x, y := YMM(), YMM()
	VMOVUPS(Mem{Base: src, Index: ss, Scale: 1}, x)
	round(x)
	VMOVUPS(x, Mem{Base: dst})
	VMOVUPS(Mem{Base: src}, y)
	round(y)
	VMOVUPS(y, Mem{Base: dst, Index: ds, Scale: 1})
	LEAQ(Mem{Base: src, Index: ss, Scale: 2}, src)
	LEAQ(Mem{Base: dst, Index: ds, Scale: 2}, dst)
	DECQ(n)
	JNZ(LabelRef("pair"))
	VZEROUPPER()
	RET()
}
