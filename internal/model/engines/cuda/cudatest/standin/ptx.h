// Types and instructions for the C++ that ptx.go makes of PTX.
#pragma once

#include <cfenv>
#include <cstdio>
#include <cstdlib>

typedef uint32_t u32, b32;
typedef uint64_t u64, b64;
typedef int32_t s32;
typedef int64_t s64;
typedef float f32;
typedef double f64;
typedef bool pred;

#define INLINE static inline __attribute__((always_inline))

template <class To, class From> INLINE To bits(From v) {
	To to;
	memcpy(&to, &v, sizeof to);
	return to;
}

[[noreturn]] static void trap(const char *what, int line) {
	fprintf(stderr, "stand-in: line %d of the PTX: %s\n", line, what);
	_Exit(73);
}

// in_global and in_shared check an access of n bytes, and return its address.
INLINE char *in_global(u64 at, int n, int line) {
	if (at % n)
		trap("misaligned address", line);
	return (char *)at;
}
static char *in_shared(u32 at, int n, int line) {
	if (at % n || (u64)at + n > standin::shared_bytes)
		trap("shared address is misaligned or out of bounds", line);
	return (char *)standin::shared + at;
}

// rounded returns a·b + c in another rounding mode.
__attribute__((noinline)) static f32 rounded(int mode, f32 a, f32 b, f32 c) {
	fesetround(mode);
	volatile f32 x = a, y = b, z = c;
	volatile f32 result = fmaf(x, y, z);
	fesetround(FE_TONEAREST);
	return result;
}

// A shift by the width or more shifts all bits out.
template <class T> INLINE T shift_left(T v, u32 by) { return by < 8 * sizeof v ? v << by : 0; }
template <class T> INLINE T shift_right(T v, u32 by) { return by < 8 * sizeof v ? v >> by : v < 0 ? -1 : 0; }

// insert replaces n bits of to, from bit at on, with the low bits of from.
INLINE u64 insert(u64 from, u64 to, u32 at, u32 n) {
	u64 mask = shift_left(shift_left<u64>(1, n) - 1, at);
	return (to & ~mask) | (shift_left(from, at) & mask);
}

static s64 to_s64(f64 v) { return v != v || v <= -0x1p63 ? INT64_MIN : v >= 0x1p63 ? INT64_MAX : (s64)v; }
static u32 to_tf32(f32 v) { return std::isfinite(v) ? (bits<u32>(v) + 0x1000) & 0xffffe000 : bits<u32>(v); }
static u32 to_bf16(f32 v) {
	u32 b = bits<u32>(v);
	return v != v ? 0x7fff : (b + 0x7fff + (b >> 16 & 1)) >> 16;
}

// butterfly is shfl.sync.bfly over a whole warp.
static u32 butterfly(u64 v, u32 mask, u32 clamp, u32 members) {
	if (clamp != 31 || members != 0xffffffff || mask > 31)
		trap("a shuffle that is not over the whole warp", 0);
	unsigned lane = standin::now->lane;
	return standin::exchange(&v, 1)[lane ^ mask][0];
}

// mma adds this lane's part of A·B to d. The six words are its fragments of A and B, laid out as the PTX manual gives them for m16n8k8
// with tf32, or for m16n8k16 with bf16.
static void mma(bool bf16, f32 *d, const u64 *words) {
	unsigned lane = standin::now->lane;
	auto all = standin::exchange(words, 6);
	// element returns value k of a row of A or a column of B. Four lanes hold it, in the words first and second.
	auto element = [&](int group, int first, int second, int k) {
		if (!bf16)
			return bits<f32>((u32)all[4 * group + k % 4][k < 4 ? first : second] & 0xffffe000);
		return bits<f32>((u32)(all[4 * group + k % 8 / 2][k < 8 ? first : second] >> (16 * (k % 2))) << 16);
	};
	for (int i = 0; i < 4; i++)
		for (int k = 0; k < (bf16 ? 16 : 8); k++)
			d[i] += element(lane / 4, i / 2, i / 2 + 2, k) * element(2 * (lane % 4) + i % 2, 4, 5, k);
}
