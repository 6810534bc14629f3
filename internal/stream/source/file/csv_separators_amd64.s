//go:build !noasm

#include "textflag.h"

// MATCH sets 16 bits of AX for the separators among the 16 bytes at an offset.
#define MATCH(offset) \
	MOVOU offset(SI)(BX*1), X2; \
	MOVO X2, X3; \
	PCMPEQB X0, X2; \
	PCMPEQB X1, X3; \
	POR X3, X2; \
	PMOVMSKB X2, DX; \
	SHLQ $offset, DX; \
	ORQ DX, AX

// TAKE stores the position of the lowest bit of AX, and clears that bit.
#define TAKE(offset) \
	TZCNTQ AX, DX; \
	ADDL BX, DX; \
	MOVL DX, offset(R9); \
	LEAQ -1(AX), DX; \
	ANDQ DX, AX

// func separatorsSSE(dst *int32, text *byte, from, to int, commas uint64) (n int)
TEXT ·separatorsSSE(SB), NOSPLIT, $0-48
	MOVQ dst+0(FP), DI
	MOVQ text+8(FP), SI
	MOVQ from+16(FP), BX
	MOVQ to+24(FP), CX
	MOVQ commas+32(FP), AX
	MOVQ AX, X0
	PUNPCKLQDQ X0, X0
	MOVQ $0x0a0a0a0a0a0a0a0a, AX
	MOVQ AX, X1
	PUNPCKLQDQ X1, X1
	XORQ R10, R10

group:
	XORQ AX, AX
	MATCH(0)
	MATCH(16)
	MATCH(32)
	MATCH(48)
	LEAQ (DI)(R10*4), R9
	POPCNTQ AX, R8
	ADDQ R8, R10

twelve:
	TAKE(0)
	TAKE(4)
	TAKE(8)
	TAKE(12)
	TAKE(16)
	TAKE(20)
	TAKE(24)
	TAKE(28)
	TAKE(32)
	TAKE(36)
	TAKE(40)
	TAKE(44)
	LEAQ 48(R9), R9
	JNZ twelve
	ADDQ $64, BX
	CMPQ BX, CX
	JLT group
	MOVQ R10, n+40(FP)
	RET
