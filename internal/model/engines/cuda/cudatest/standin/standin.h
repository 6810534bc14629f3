// Definitions that let the stand-in run CUDA C on the CPU. Every thread of a block is a fiber, so barriers are exact.
#pragma once
#define TIDEMILL_STANDIN 1

#include <cmath>
#include <cstdint>
#include <cstring>

#define __global__
#define __device__
#define __forceinline__ inline
#define __launch_bounds__(...)

struct dim3 {
	unsigned x, y, z;
};

namespace standin {
// thread holds the state of one thread of a block.
struct thread {
	dim3 index;
	unsigned lane;
	unsigned turn; // counts the thread's warp exchanges, which alternate between buffers
	struct warp *warp;
};
struct warp {
	uint64_t places[2][32][8];
};
extern thread *now;
extern dim3 block, blocks, size;
extern unsigned char *shared;
extern unsigned shared_bytes;
void meet_block();
void meet_warp();

// exchange publishes n words to the warp's other lanes, and returns their words.
inline uint64_t (*exchange(const uint64_t *words, int n))[8] {
	thread *t = now;
	unsigned turn = t->turn++ & 1;
	for (int i = 0; i < n; i++)
		t->warp->places[turn][t->lane][i] = words[i];
	meet_warp();
	return t->warp->places[turn];
}
} // namespace standin

#define threadIdx (standin::now->index)
#define blockIdx standin::block
#define gridDim standin::blocks
#define blockDim standin::size
#define SHARED_MEMORY standin::shared

inline void __syncthreads() { standin::meet_block(); }
inline void __syncwarp() { standin::meet_warp(); }

inline float __shfl_xor_sync(unsigned, float v, int mask) {
	uint32_t bits;
	memcpy(&bits, &v, 4);
	uint64_t word = bits;
	unsigned lane = standin::now->lane;
	bits = (uint32_t)standin::exchange(&word, 1)[lane ^ mask][0];
	memcpy(&v, &bits, 4);
	return v;
}
inline double __shfl_xor_sync(unsigned, double v, int mask) {
	uint64_t word;
	memcpy(&word, &v, 8);
	unsigned lane = standin::now->lane;
	word = standin::exchange(&word, 1)[lane ^ mask][0];
	memcpy(&v, &word, 8);
	return v;
}

inline float __uint_as_float(uint32_t v) {
	float f;
	memcpy(&f, &v, 4);
	return f;
}
inline uint32_t __float_as_uint(float f) {
	uint32_t v;
	memcpy(&v, &f, 4);
	return v;
}
inline int min(int a, int b) { return a < b ? a : b; }
inline int max(int a, int b) { return a > b ? a : b; }
inline long long min(long long a, long long b) { return a < b ? a : b; }
inline long long max(long long a, long long b) { return a > b ? a : b; }

// The kernels, for the driver's cuModuleGetFunction.
