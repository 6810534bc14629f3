// GPU operations that kernels.cu needs and CUDA C does not provide. Each also has a C++ version for the stand-in driver (cudatest).
#pragma once

#ifndef TIDEMILL_STANDIN
typedef unsigned int uint32_t;
typedef unsigned long long uint64_t;
extern __shared__ __align__(16) unsigned char shared_memory[];
#define SHARED_MEMORY shared_memory
#endif

// tf32 rounds v to the 10 mantissa bits that a tensor core uses. Ties round away from zero.
__device__ __forceinline__ float tf32(float v) {
#ifndef TIDEMILL_STANDIN
	uint32_t r;
	asm("cvt.rna.tf32.f32 %0, %1;" : "=r"(r) : "f"(v));
	return __uint_as_float(r);
#else
	uint32_t b = __float_as_uint(v);
	return v != v || v - v != 0 ? v : __uint_as_float((b + 0x1000) & ~0x1fffu);
#endif
}

// bf16 rounds two values to the nearest bfloat16 (7 mantissa bits) and packs them into one word, with the first in the low half.
__device__ __forceinline__ uint32_t bf16(float low, float high) {
#ifndef TIDEMILL_STANDIN
	uint32_t r;
	asm("cvt.rn.bf16x2.f32 %0, %1, %2;" : "=r"(r) : "f"(high), "f"(low));
	return r;
#else
	auto one = [](float v) {
		uint32_t b = __float_as_uint(v);
		return v != v ? 0x7fffu : (b + 0x7fff + (b >> 16 & 1)) >> 16;
	};
	return one(low) | one(high) << 16;
#endif
}

// mma_tf32 adds the product of a warp's tiles A [16 × 8] and B [8 × 8] to C [16 × 8]. With g = lane/4 and t = lane%4 a lane
// has A[g][t], A[g+8][t], A[g][t+4], A[g+8][t+4]; B[t][g], B[t+4][g]; C[g][2t], C[g][2t+1], C[g+8][2t], C[g+8][2t+1].
__device__ __forceinline__ void mma_tf32(float *c, const float *a, const float *b) {
#ifndef TIDEMILL_STANDIN
	asm("mma.sync.aligned.m16n8k8.row.col.f32.tf32.tf32.f32 {%0,%1,%2,%3}, {%4,%5,%6,%7}, {%8,%9}, {%0,%1,%2,%3};"
		: "+f"(c[0]), "+f"(c[1]), "+f"(c[2]), "+f"(c[3])
		: "r"(__float_as_uint(a[0])), "r"(__float_as_uint(a[1])), "r"(__float_as_uint(a[2])), "r"(__float_as_uint(a[3])), "r"(__float_as_uint(b[0])),
		  "r"(__float_as_uint(b[1])));
#else
	uint64_t own[6];
	for (int i = 0; i < 6; i++)
		own[i] = __float_as_uint(i < 4 ? a[i] : b[i - 4]);
	auto all = standin::exchange(own, 6);
	int g = standin::now->lane / 4, t = standin::now->lane % 4;
	for (int i = 0; i < 4; i++)
		for (int k = 0; k < 8; k++) {
			uint32_t x = all[4 * g + k % 4][i / 2 + k / 4 * 2], y = all[4 * (2 * t + i % 2) + k % 4][4 + k / 4];
			c[i] += __uint_as_float(x) * __uint_as_float(y);
		}
#endif
}

// mma_bf16 is like mma_tf32 for A [16 × 16] and B [16 × 8]. Each word holds two values that are adjacent in k. With t' = 2t, 2t+1, a lane
// holds A[g][t'], A[g+8][t'], A[g][t'+8], A[g+8][t'+8]; B[t'][g], B[t'+8][g].
__device__ __forceinline__ void mma_bf16(float *c, const uint32_t *a, const uint32_t *b) {
#ifndef TIDEMILL_STANDIN
	asm("mma.sync.aligned.m16n8k16.row.col.f32.bf16.bf16.f32 {%0,%1,%2,%3}, {%4,%5,%6,%7}, {%8,%9}, {%0,%1,%2,%3};"
		: "+f"(c[0]), "+f"(c[1]), "+f"(c[2]), "+f"(c[3])
		: "r"(a[0]), "r"(a[1]), "r"(a[2]), "r"(a[3]), "r"(b[0]), "r"(b[1]));
#else
	uint64_t own[6];
	for (int i = 0; i < 6; i++)
		own[i] = i < 4 ? a[i] : b[i - 4];
	auto all = standin::exchange(own, 6);
	int g = standin::now->lane / 4, t = standin::now->lane % 4;
	auto half = [](uint64_t w, int k) { return __uint_as_float((uint32_t)(k % 2 ? w & 0xffff0000 : w << 16)); };
	for (int i = 0; i < 4; i++)
		for (int k = 0; k < 16; k++)
			c[i] += half(all[4 * g + k % 8 / 2][i / 2 + k / 8 * 2], k) * half(all[4 * (2 * t + i % 2) + k % 8 / 2][4 + k / 8], k);
#endif
}
