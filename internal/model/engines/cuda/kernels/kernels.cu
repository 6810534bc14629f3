// The engine's kernels. Each takes one struct of 8-byte words, which launch.go fills in: pointers to device memory, integers and doubles.
//
// The order of each sum depends only on the batch. No kernel adds floats atomically, and the partial sums of several blocks are added in a
// fixed order. So a batch always gives the same bits on one kind of GPU, and a row's scores do not depend on the other rows.
//
// Notation: n examples, K outputs, F sparse fields, W dense numbers per example, D factors per output.

#include "device.h"

typedef long long whole;

// positive returns max(v, 0). It returns a NaN unchanged.
__device__ __forceinline__ float positive(float v) { return v < 0 ? 0 : v; }

// mix matches tidemill.Mix, and keep matches engine.Keep.
__device__ __forceinline__ uint64_t mix(uint64_t x) {
	x ^= x >> 30;
	x *= 0xbf58476d1ce4e5b9ull;
	x ^= x >> 27;
	x *= 0x94d049bb133111ebull;
	return x ^ x >> 31;
}
__device__ __forceinline__ bool keep(uint64_t key, whole layer, uint32_t unit, float rate) {
	uint64_t u = mix(key ^ mix((uint64_t)(layer + 1) << 32 | unit));
	return (float)(u >> 40) / 16777216.0f >= rate;
}

// group returns the number of threads, a power of two, that work on adjacent columns. The groups of that size divide the rows.
__device__ __forceinline__ int group(whole columns, int threads) {
	int g = 1;
	while (g < threads && g < columns)
		g *= 2;
	return g;
}

// fold sums v over the threads that have the same position in their groups. The threads of the first group receive the sums.
__device__ __forceinline__ float fold(float v, int threads, int group) {
	const int few = 8;
	float *part = (float *)SHARED_MEMORY;
	int t = threadIdx.x, groups = threads / group;
	part[t] = v;
	__syncthreads();
	if (groups > few) {
		if (t < few * group) {
			for (int r = few; r < groups; r += few)
				v += part[t + r * group];
			part[t] = v;
		}
		__syncthreads();
		groups = few;
	}
	if (t < group)
		for (int r = 1; r < groups; r++)
			v += part[t + r * group];
	__syncthreads();
	return v;
}

// Ids holds the batch's ids. The ids of field f of example i start at offsets[i*F+f]. If offsets is null, each field has exactly one id.
struct Ids {
	const int *offsets;
	const float *values; // value of each id; null means that all values are 1
	const int *index;	 // parameter row of each id
	whole fields;

	__device__ __forceinline__ whole first(whole field) const { return offsets ? offsets[field] : field; }
	__device__ __forceinline__ float value(whole j) const { return values ? values[j] : 1; }
};

// gather computes the linear and factorisation machine terms of an example's scores. It also writes the perceptron's embeddings, which use the
// same factors, so each row is read once. Each block handles one example.
struct Gather {
	Ids ids;
	const float *rows, *numbers, *linear, *factors, *bias;
	float *scores, *sums, *hidden; // [n × K], [n × K·D] and [n × in]
	whole K, D, stride, W, in;	   // stride is the length of a row, which begins with K linear weights
};

extern "C" __global__ void __launch_bounds__(64) gather(Gather g) {
	const int threads = 64, t = threadIdx.x;
	whole i = blockIdx.x, F = g.ids.fields, K = g.K, width = K * g.D;
	whole from = g.rows ? g.ids.first(i * F) : 0, to = g.rows ? g.ids.first((i + 1) * F) : 0;
	const float *x = g.numbers + i * g.W;
	float *z = g.scores + i * K;

	int columns = group(K, threads), at = t % columns, share = t / columns, shares = threads / columns;
	for (whole c = at; c - at < K; c += columns) {
		float sum = 0;
		if (c < K) {
			for (whole j = from + share; j < to; j += shares)
				sum += g.ids.value(j) * g.rows[g.ids.index[j] * g.stride + c];
			if (g.linear)
				for (whole w = share; w < g.W; w += shares)
					sum += x[w] * g.linear[w * K + c];
		}
		sum = fold(sum, threads, columns);
		if (share == 0 && c < K)
			z[c] = g.bias[c] + sum;
	}
	if (g.D == 0)
		return;

	float *pairs = (float *)SHARED_MEMORY + threads;
	columns = group(width, threads), at = t % columns, share = t / columns, shares = threads / columns;
	for (whole first = 0; first < width; first += columns) {
		whole q = first + at;
		float sum = 0, squares = 0;
		if (q < width) {
			if (g.rows)
				for (whole f = share; f < F; f += shares) {
					float embedded = 0;
					for (whole j = g.ids.first(i * F + f), end = g.ids.first(i * F + f + 1); j < end; j++) {
						float v = g.ids.value(j) * g.rows[g.ids.index[j] * g.stride + K + q];
						embedded += v;
						squares += v * v;
					}
					sum += embedded;
					if (g.hidden)
						g.hidden[i * g.in + f * width + q] = embedded;
				}
			if (g.factors)
				for (whole w = share; w < g.W; w += shares) {
					float v = x[w] * g.factors[w * width + q];
					sum += v;
					squares += v * v;
				}
		}
		sum = fold(sum, threads, columns);
		squares = fold(squares, threads, columns);
		if (share == 0) {
			if (q < width)
				g.sums[i * width + q] = sum;
			pairs[at] = sum * sum - squares;
		}
		__syncthreads();
		// Add the pairwise terms to the outputs that these columns belong to.
		whole end = min(first + columns, width);
		for (whole c = t; c < K; c += threads) {
			float sum = 0;
			for (whole q = max(first, c * g.D); q < min(end, (c + 1) * g.D); q++)
				sum += pairs[q - first];
			z[c] += 0.5f * sum;
		}
		__syncthreads();
	}
	if (g.hidden)
		for (whole w = t; w < g.W; w += threads)
			g.hidden[i * g.in + F * width + w] = x[w];
}

// embed writes the sum of each field's embeddings, followed by the dense numbers if they are given. Each block handles one example.
struct Embed {
	Ids ids;
	const float *rows, *numbers;
	const int *fields; // indexes of the embedded fields
	float *out;		   // the output of example i starts at out[i*in + first]
	whole slots, D, stride, skip, W, in, first;
};

extern "C" __global__ void __launch_bounds__(128) embed(Embed e) {
	whole i = blockIdx.x;
	float *out = e.out + i * e.in + e.first;
	uint32_t D = e.D, all = e.slots * D;
	for (uint32_t at = threadIdx.x; at < all; at += blockDim.x) {
		whole field = i * e.ids.fields + e.fields[at / D];
		float sum = 0;
		for (whole j = e.ids.first(field), end = e.ids.first(field + 1); j < end; j++)
			sum += e.ids.value(j) * e.rows[e.ids.index[j] * e.stride + e.skip + at % D];
		out[at] = sum;
	}
	if (e.numbers)
		for (whole w = threadIdx.x; w < e.W; w += blockDim.x)
			out[all + w] = e.numbers[i * e.W + w];
}

// Multiply describes the float32 product C = A·B and the layer operations applied to it. A[i][p] is a[i*ai + p*ap], B[p][j] is b[p*bp + j*bj],
// and C[i][j] is c[i*ldc + j]. One stride of each matrix is 1. Block z sums the chunk of k that starts at z*chunk, and writes its own C.
struct Multiply {
	const float *a, *b;
	float *c;
	whole m, n, k, ai, ap, bp, bj, ldc, chunk, apart;
	const float *bias;	  // [n]: added to each row of C
	const float *base;	  // added to C; has the layout of C and may be C itself
	const float *mask;	  // [m × n]: C is 0 where the mask is not positive, and scaled elsewhere
	const uint64_t *keys; // [m]: dropout keys; the fraction rate of the values becomes 0, and the rest is scaled
	whole ldmask, rectify, layer;
	double rate, scale;
};

__device__ __forceinline__ void finish(const Multiply &g, whole i, whole j, float v) {
	if (i >= g.m || j >= g.n)
		return;
	float *c = g.c + blockIdx.z * g.apart + i * g.ldc + j;
	if (g.bias)
		v += g.bias[j];
	if (g.base)
		v = g.base[i * g.ldc + j] + v;
	if (g.rectify)
		v = positive(v);
	if (g.mask)
		v = g.mask[i * g.ldmask + j] > 0 ? v * (float)g.scale : 0;
	if (g.keys)
		v = keep(g.keys[i], g.layer, j, g.rate) ? v * (float)g.scale : 0;
	*c = v;
}

// A block of 128 threads computes 64 × 64 values, in steps of 16 along k. It loads the next tiles while it multiplies the current ones.
enum { tile = 64, depth = 16, workers = 128, each = tile * depth / workers };
enum { exact, tensor32, tensor16 };

// Place locates a thread's values in a tile. The tile's stride is step between rows, and across along k. Adjacent threads get values that are
// adjacent in memory.
struct Place {
	int i, p, di, dp; // position of the first value, and distance to each next value
	__device__ __forceinline__ explicit Place(bool across) {
		int t = threadIdx.x;
		i = across ? t / depth : t % tile, p = across ? t % depth : t / tile;
		di = across ? workers / depth : 0, dp = across ? 0 : workers / tile;
	}
};

// fetch reads the thread's values from the tile that begins at row i and position p along k.
__device__ __forceinline__ void fetch(float *to, const float *from, whole i, whole p, whole step, whole across, whole length, whole end) {
	Place at(across == 1);
	i += at.i, p += at.p;
	from += i * step + p * across;
	whole next = at.di * step + at.dp * across;
#pragma unroll
	for (int r = 0; r < each; r++, from += next, i += at.di, p += at.dp)
		to[r] = i < length && p < end ? *from : 0;
}

// A tile's rows in shared memory are padded beyond 64 values, so that a warp's reads fall in different banks.
template <int mode> struct Tile {
	enum { row = tile + (mode == exact ? 4 : 8) };
	float v[depth][row];

	__device__ __forceinline__ void put(const float *from, bool across) {
		Place at(across);
		float *to = &v[at.p][at.i];
		int next = at.dp * row + at.di;
#pragma unroll
		for (int r = 0; r < each; r++, to += next)
			*to = mode == tensor32 ? tf32(from[r]) : from[r];
	}
};

template <int mode> __device__ __forceinline__ void multiply(const Multiply &g) {
	Tile<mode> *a = (Tile<mode> *)SHARED_MEMORY, *b = a + 2;
	whole i0 = (whole)blockIdx.y * tile, j0 = (whole)blockIdx.x * tile, p = blockIdx.z * g.chunk, end = min(g.k, p + g.chunk);
	const int t = threadIdx.x, lane = t % 32, warp = t / 32;
	float nextA[each], nextB[each];
	float sum[32];
	for (int i = 0; i < 32; i++)
		sum[i] = 0;
	fetch(nextA, g.a, i0, p, g.ai, g.ap, g.m, end);
	fetch(nextB, g.b, j0, p, g.bj, g.bp, g.n, end);
	a[0].put(nextA, g.ap == 1);
	b[0].put(nextB, g.bp == 1);
	__syncthreads();
	for (int now = 0; p < end; p += depth, now ^= 1) {
		bool more = p + depth < end;
		if (more) {
			fetch(nextA, g.a, i0, p + depth, g.ai, g.ap, g.m, end);
			fetch(nextB, g.b, j0, p + depth, g.bj, g.bp, g.n, end);
		}
		const Tile<mode> &x = a[now], &y = b[now];
		if (mode == exact) {
			// Each thread computes 8 rows by 4 columns, and skips the work if they are all outside the product.
			int i = t / 16 * 8, j = t % 16 * 4;
			if (i0 + i < g.m && j0 + j < g.n)
#pragma unroll
			for (int k = 0; k < depth; k++) {
				float u[8], v[4];
#pragma unroll
				for (int r = 0; r < 8; r++)
					u[r] = x.v[k][i + r];
#pragma unroll
				for (int r = 0; r < 4; r++)
					v[r] = y.v[k][j + r];
#pragma unroll
				for (int r = 0; r < 32; r++)
					sum[r] += u[r / 4] * v[r % 4];
			}
		} else {
			// Each warp computes 32 × 32 values: two tiles of 16 rows by four tiles of 8 columns.
			int i = warp / 2 * 32 + lane / 4, j = warp % 2 * 32 + lane / 4, s = lane % 4;
#pragma unroll
			for (int k = 0; k < depth; k += mode == tensor32 ? 8 : 16) {
				if (mode == tensor32) {
					float u[2][4], v[4][2];
#pragma unroll
					for (int r = 0; r < 8; r++)
						u[r / 4][r % 4] = x.v[k + s + r % 4 / 2 * 4][i + r / 4 * 16 + r % 2 * 8];
#pragma unroll
					for (int r = 0; r < 8; r++)
						v[r / 2][r % 2] = y.v[k + s + r % 2 * 4][j + r / 2 * 8];
#pragma unroll
					for (int r = 0; r < 8; r++)
						mma_tf32(sum + 4 * r, u[r / 4], v[r % 4]);
				} else {
					uint32_t u[2][4], v[4][2];
#pragma unroll
					for (int r = 0; r < 8; r++) {
						int q = k + 2 * s + r % 4 / 2 * 8, c = i + r / 4 * 16 + r % 2 * 8;
						u[r / 4][r % 4] = bf16(x.v[q][c], x.v[q + 1][c]);
					}
#pragma unroll
					for (int r = 0; r < 8; r++) {
						int q = k + 2 * s + r % 2 * 8, c = j + r / 2 * 8;
						v[r / 2][r % 2] = bf16(y.v[q][c], y.v[q + 1][c]);
					}
#pragma unroll
					for (int r = 0; r < 8; r++)
						mma_bf16(sum + 4 * r, u[r / 4], v[r % 4]);
				}
			}
		}
		if (more) {
			a[now ^ 1].put(nextA, g.ap == 1);
			b[now ^ 1].put(nextB, g.bp == 1);
		}
		__syncthreads();
	}
#pragma unroll
	for (int r = 0; r < 32; r++)
		if (mode == exact)
			finish(g, i0 + t / 16 * 8 + r / 4, j0 + t % 16 * 4 + r % 4, sum[r]);
		else
			finish(g, i0 + warp / 2 * 32 + r / 16 * 16 + r % 4 / 2 * 8 + lane / 4, j0 + warp % 2 * 32 + r / 4 % 4 * 8 + lane % 4 * 2 + r % 2, sum[r]);
}

extern "C" __global__ void __launch_bounds__(128) multiply_float32(Multiply g) { multiply<exact>(g); }
extern "C" __global__ void __launch_bounds__(128) multiply_tf32(Multiply g) { multiply<tensor32>(g); }
extern "C" __global__ void __launch_bounds__(128) multiply_bfloat16(Multiply g) { multiply<tensor16>(g); }

// total adds the partial sums of several blocks: out[i] = Σ parts[p*apart + i].
struct Total {
	const float *parts;
	float *out;
	whole n, count, apart;
};

extern "C" __global__ void __launch_bounds__(128) total(Total s) {
	whole i = (whole)blockIdx.x * blockDim.x + threadIdx.x;
	if (i >= s.n)
		return;
	float sum = 0;
	for (whole p = 0; p < s.count; p++)
		sum += s.parts[p * s.apart + i];
	s.out[i] = sum;
}

// columns computes the column sums of g [n × width], or of g ⊙ x. Each block sums chunk rows.
struct Columns {
	const float *g, *x;
	float *out; // [blocks × width]
	whole n, width, stride, chunk; // stride is the row stride of g
};

extern "C" __global__ void __launch_bounds__(128) columns(Columns s) {
	whole u = (whole)blockIdx.x * 32 + threadIdx.x % 32, from = blockIdx.y * s.chunk, to = min(s.n, from + s.chunk);
	float sum = 0;
	if (u < s.width)
		for (whole i = from + threadIdx.x / 32; i < to; i += 4)
			sum += s.g[i * s.stride + u] * (s.x ? s.x[i * s.width + u] : 1);
	sum = fold(sum, 128, 32);
	if (threadIdx.x < 32 && u < s.width)
		s.out[blockIdx.y * s.width + u] = sum;
}

// normalise scales each row of h to mean 0 and variance 1. It stores the result in norm and 1/deviation in inv, and overwrites h with the
// rectified gain·norm + shift. Each warp handles one row.
struct Normalise {
	float *h, *norm, *inv;
	const float *gain, *shift;
	const uint64_t *keys;
	whole n, width, layer;
	double epsilon, rate, scale;
};

__device__ __forceinline__ double warp_sum(double v) {
	for (int mask = 16; mask > 0; mask /= 2)
		v += __shfl_xor_sync(0xffffffff, v, mask);
	return v;
}

extern "C" __global__ void __launch_bounds__(128) normalise(Normalise s) {
	whole i = (whole)blockIdx.x * 4 + threadIdx.x / 32;
	if (i >= s.n) // all threads of the warp return together
		return;
	int lane = threadIdx.x % 32;
	float *h = s.h + i * s.width, *norm = s.norm + i * s.width;
	double sum = 0, squares = 0;
	for (whole u = lane; u < s.width; u += 32)
		sum += h[u];
	double mean = warp_sum(sum) / s.width;
	for (whole u = lane; u < s.width; u += 32)
		squares += (h[u] - mean) * (h[u] - mean);
	double inv = 1 / sqrt(warp_sum(squares) / s.width + s.epsilon);
	if (lane == 0)
		s.inv[i] = inv;
	for (whole u = lane; u < s.width; u += 32) {
		float x = (h[u] - mean) * inv;
		norm[u] = x;
		x = positive(s.gain[u] * x + s.shift[u]);
		if (s.keys)
			x = keep(s.keys[i], s.layer, u, s.rate) ? x * (float)s.scale : 0;
		h[u] = x;
	}
}

// normalise_back converts g, the gradient with respect to gain·norm + shift, into the gradient with respect to normalise's input.
struct NormaliseBack {
	const float *g, *norm, *inv, *gain;
	float *out;
	whole n, width;
};

extern "C" __global__ void __launch_bounds__(128) normalise_back(NormaliseBack s) {
	whole i = (whole)blockIdx.x * 4 + threadIdx.x / 32;
	if (i >= s.n)
		return;
	int lane = threadIdx.x % 32;
	const float *g = s.g + i * s.width, *x = s.norm + i * s.width;
	double sum = 0, along = 0;
	for (whole u = lane; u < s.width; u += 32) {
		double q = (double)g[u] * s.gain[u];
		sum += q;
		along += q * x[u];
	}
	sum = warp_sum(sum) / s.width;
	along = warp_sum(along) / s.width;
	for (whole u = lane; u < s.width; u += 32)
		s.out[i * s.width + u] = ((double)g[u] * s.gain[u] - sum - along * x[u]) * s.inv[i];
}

// interact writes the input of DLRM's top layers: the first vector, if it comes from the dense numbers, and then the dot products of all pairs
// of vectors. Each block handles one example.
struct Interact {
	const float *vectors; // [n × count × D]
	float *out;			  // [n × width]
	whole count, D, first, width;
};

__device__ __forceinline__ whole pair(whole a, whole b) { return a < b ? b * (b - 1) / 2 + a : a * (a - 1) / 2 + b; }

extern "C" __global__ void __launch_bounds__(128) interact(Interact s) {
	whole i = blockIdx.x;
	const float *v = s.vectors + i * s.count * s.D;
	float *out = s.out + i * s.width;
	for (whole d = threadIdx.x; d < s.first; d += blockDim.x)
		out[d] = v[d];
	// Pairs a < b in order of b, then a.
	whole all = s.count * (s.count - 1) / 2;
	for (whole p = threadIdx.x; p < all; p += blockDim.x) {
		whole b = (whole)((1 + sqrt(1 + 8.0 * p)) / 2);
		while (b * (b - 1) / 2 > p)
			b--;
		while (b * (b + 1) / 2 <= p)
			b++;
		whole a = p - b * (b - 1) / 2;
		float sum = 0;
		for (whole d = 0; d < s.D; d++)
			sum += v[a * s.D + d] * v[b * s.D + d];
		out[s.first + p] = sum;
	}
}

// interact_back computes the gradients of the vectors from g, the gradient of interact's output. If the first vector came from rectified
// layers, its gradient is 0 wherever its value is not positive.
struct InteractBack {
	const float *g, *vectors;
	float *out;
	whole count, D, first, width;
};

extern "C" __global__ void __launch_bounds__(128) interact_back(InteractBack s) {
	whole i = blockIdx.x;
	const float *v = s.vectors + i * s.count * s.D, *g = s.g + i * s.width;
	float *out = s.out + i * s.count * s.D;
	uint32_t D = s.D, all = s.count * D;
	for (uint32_t at = threadIdx.x; at < all; at += blockDim.x) {
		whole a = at / D, d = at % D;
		float sum = at < s.first ? g[at] : 0;
		for (whole b = 0; b < s.count; b++)
			if (b != a)
				sum += g[s.first + pair(a, b)] * v[b * s.D + d];
		out[at] = at < s.first && !(v[at] > 0) ? 0 : sum;
	}
}

// cross is a step of DCN: out = x0 ⊙ t + x.
struct Cross {
	const float *x0, *t, *x;
	float *out;
	whole n;
};

extern "C" __global__ void __launch_bounds__(128) cross(Cross s) {
	whole i = (whole)blockIdx.x * blockDim.x + threadIdx.x;
	if (i < s.n)
		s.out[i] = s.x0[i] * s.t[i] + s.x[i];
}

// cross_back writes dt = dx ⊙ x0 and adds dx ⊙ t to the gradient of x0. If t is null, it adds dx.
struct CrossBack {
	const float *dx, *x0, *t;
	float *dt, *dx0;
	whole n;
};

extern "C" __global__ void __launch_bounds__(128) cross_back(CrossBack s) {
	whole i = (whole)blockIdx.x * blockDim.x + threadIdx.x;
	if (i >= s.n)
		return;
	float g = s.dx[i];
	if (s.t)
		s.dt[i] = g * s.x0[i];
	if (s.dx0)
		s.dx0[i] += s.t ? g * s.t[i] : g;
}

// judge converts scores to predictions. Given labels, it also computes the losses and the gradient of Σ wᵢ·lossᵢ / n with respect to the
// scores. Each thread handles one example.
struct Judge {
	const float *scores, *labels, *weights;
	float *predictions, *losses, *dscores;
	whole n, K, loss;
	double delta;
};

enum { logistic, squared, huber, softmax };

extern "C" __global__ void __launch_bounds__(128) judge(Judge s) {
	whole i = (whole)blockIdx.x * blockDim.x + threadIdx.x;
	if (i >= s.n)
		return;
	const float *z = s.scores + i * s.K;
	float *p = s.predictions + i * s.K;
	float most = z[0], sum = 0;
	if (s.loss == softmax) {
		for (whole c = 1; c < s.K; c++)
			most = z[c] > most ? z[c] : most;
		for (whole c = 0; c < s.K; c++)
			sum += p[c] = expf(z[c] - most);
		for (whole c = 0; c < s.K; c++)
			p[c] /= sum;
	} else {
		p[0] = s.loss == logistic ? 1 / (1 + expf(-z[0])) : z[0];
	}
	if (!s.labels)
		return;
	float y = s.labels[i], scale = (s.weights ? s.weights[i] : 1) / s.n, r = p[0] - y, delta = s.delta;
	float *d = s.dscores + i * s.K;
	switch (s.loss) {
	case logistic:
		s.losses[i] = log1pf(expf(-fabsf(z[0]))) + positive(z[0]) - y * z[0];
		d[0] = scale * r;
		break;
	case squared:
		s.losses[i] = 0.5f * r * r;
		d[0] = scale * r;
		break;
	case huber:
		s.losses[i] = fabsf(r) > delta ? delta * (fabsf(r) - 0.5f * delta) : 0.5f * r * r;
		d[0] = scale * (r > delta ? delta : r < -delta ? -delta : r);
		break;
	case softmax: {
		bool named = y >= 0 && y < s.K && y == floorf(y);
		float none = __uint_as_float(0x7fc00000);
		whole c = named ? (whole)y : 0;
		s.losses[i] = named ? logf(sum) - (z[c] - most) : none;
		for (whole k = 0; k < s.K; k++)
			d[k] = named ? scale * (p[k] - (k == c)) : none;
	}
	}
}

// Slope holds the inputs for the weight gradients of a table row or a dense number. The gradient is Σ x·dz for the linear part, Σ x·dz·(S -
// x·v) for a factorisation machine's factors v, and Σ x·dh for embeddings.
struct Slope {
	const float *dscores, *sums, *hidden; // [n × K], [n × K·D] or null, [n × in] or null
	whole K, D, linear, in, first;		  // linear is K or 0; first is the offset of the embeddings in hidden
};

// factor adds one occurrence to the sums for column q of the factors. The gradient is sum - v·own.
__device__ __forceinline__ void factor(const Slope &s, whole i, whole slot, whole q, float x, float &sum, float &own) {
	if (s.sums) {
		float d = x * s.dscores[i * s.K + q / s.D];
		sum += d * s.sums[i * s.K * s.D + q];
		own += x * d;
	}
	if (s.hidden && slot >= 0)
		sum += x * s.hidden[i * s.in + s.first + slot * s.K * s.D + q];
}

// rows computes the gradients of a table's rows. Each block sums, in order, one Part: a range of the ids that share a row.
struct Part {
	int row, from, to; // from and to are indexes into order
	int part;		   // index of the sum in partial, or -1 if this is the row's only part
};
struct Rows {
	Ids ids;
	Slope slope;
	const int *order, *owner, *slots; // ids sorted by row; example·F + field of each id (null: the id's index); embedding slot of each field
	const Part *parts;
	const float *rows;
	float *out, *partial;
	whole stride;
};

extern "C" __global__ void __launch_bounds__(64, 24) rows(Rows r) {
	const int threads = 64, t = threadIdx.x;
	const Part p = r.parts[blockIdx.x];
	const Slope &s = r.slope;
	float *out = p.part < 0 ? r.out + p.row * r.stride : r.partial + p.part * r.stride;
	uint32_t F = r.ids.fields;
	int columns = group(s.linear, threads);
	for (whole first = 0; first < s.linear; first += columns) {
		whole c = first + t % columns;
		float sum = 0;
		if (c < s.linear)
			for (int o = p.from + t / columns; o < p.to; o += threads / columns) {
				int j = r.order[o];
				sum += r.ids.value(j) * s.dscores[(uint32_t)(r.owner ? r.owner[j] : j) / F * s.K + c];
			}
		sum = fold(sum, threads, columns);
		if (t < columns && c < s.linear)
			out[c] = sum;
	}
	whole width = r.stride - s.linear;
	columns = group(width, threads);
	for (whole first = 0; first < width; first += columns) {
		whole q = first + t % columns;
		float sum = 0, own = 0;
		if (q < width)
			for (int o = p.from + t / columns; o < p.to; o += threads / columns) {
				int j = r.order[o];
				uint32_t at = r.owner ? r.owner[j] : j;
				factor(s, at / F, r.slots ? r.slots[at % F] : -1, q, r.ids.value(j), sum, own);
			}
		sum = fold(sum, threads, columns);
		if (s.sums)
			own = fold(own, threads, columns);
		if (t < columns && q < width)
			out[s.linear + q] = s.sums ? sum - r.rows[p.row * r.stride + s.linear + q] * own : sum;
	}
}

// whole_rows adds the partial sums of rows that have several parts. Each block handles one such row.
struct WholeRows {
	const Part *parts; // from and to are indexes into partial
	const float *partial;
	float *out;
	whole stride;
};

extern "C" __global__ void __launch_bounds__(64) whole_rows(WholeRows r) {
	const Part p = r.parts[blockIdx.x];
	for (whole c = threadIdx.x; c < r.stride; c += blockDim.x) {
		float sum = 0;
		for (int k = p.from; k < p.to; k++)
			sum += r.partial[k * r.stride + c];
		r.out[p.row * r.stride + c] = sum;
	}
}

// numbers computes the gradients of the dense numbers' factors. Block (x, y) handles number x for the y-th chunk of examples.
struct Numbers {
	Slope slope;
	const float *numbers, *factors;
	float *out; // [blocks × W × K·D]
	whole n, W, chunk;
};

extern "C" __global__ void __launch_bounds__(64) numbers(Numbers r) {
	const int threads = 64, t = threadIdx.x;
	const Slope &s = r.slope;
	whole w = blockIdx.x, width = s.K * s.D, from = blockIdx.y * r.chunk, to = min(r.n, from + r.chunk);
	int columns = group(width, threads);
	for (whole first = 0; first < width; first += columns) {
		whole q = first + t % columns;
		float sum = 0, own = 0;
		if (q < width)
			for (whole i = from + t / columns; i < to; i += threads / columns)
				factor(s, i, -1, q, r.numbers[i * r.W + w], sum, own);
		sum = fold(sum, threads, columns);
		own = fold(own, threads, columns);
		if (t < columns && q < width)
			r.out[(blockIdx.y * r.W + w) * width + q] = sum - r.factors[w * width + q] * own;
	}
}
