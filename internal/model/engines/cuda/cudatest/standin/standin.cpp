// A library that stands in for libcuda.so.1 and runs the kernels, from their source or their PTX, on the processor. It is stricter than a GPU:
//
//   - Threads of a block run in a shuffled order between barriers, and so do blocks and streams. Code that depends on
//     an accidental order on a device fails here.
//   - It is an error if a thread skips a barrier, or exits while others wait at one.
//   - Device memory is initialized to a special NaN. Copying that NaN to the host is an error, because a kernel has used
//     uninitialized memory. Writes outside an allocation are detected when it is freed or a stream is synchronized. With
//     AddressSanitizer, which cudatest enables if it is available, any access out of bounds or after a free ends the
//     process and reports the kernel's source line.
//
// STANDIN_FAULT=cuMemAlloc_v2:3:2,cuLaunchKernel:10:719 makes the third call of one function return 2, and the tenth of another
// 719. Call 0 stands for every call. The code exit ends the process at that call, and skip makes it succeed without effect. STANDIN_VERSION and STANDIN_MEMORY
// set the reported driver version and memory size, and STANDIN_GPUS lists the compute capability of each GPU, such as 90,75.

#include <dlfcn.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <deque>
#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
#endif

#define EXPORT extern "C" __attribute__((visibility("default")))

namespace standin {
thread *now;
dim3 block, blocks, size;
unsigned char *shared;
unsigned shared_bytes;

static void fail(const char *what, const char *of = "") {
	fprintf(stderr, "stand-in: %s%s\n", what, of);
	fflush(stderr);
	_exit(70);
}

// chance is a xorshift generator. Its seed is fixed, so that failures are reproducible.
static uint64_t chance() {
	static uint64_t x = 88172645463325252ull;
	x ^= x << 13;
	x ^= x >> 7;
	return x ^= x << 17;
}

// parameter has the maximum size of a kernel's parameter struct. A struct passed by value follows the return address on the stack,
// so a kernel with a smaller struct finds its words at the same place.
struct parameter {
	uint64_t words[32];
};

// Fibers. The sanitizer does not check the code that switches between them, because that code dominates the run time.

#define PLAIN __attribute__((no_sanitize_address, noinline))

static const unsigned most = 1024;
static const size_t stack = 64 << 10;

enum state { fresh, ready, at_block, at_warp, ended };

struct fiber {
	thread of;
	void *sp;
	unsigned char *stack;
	state is;
};
static fiber fibers[most];
static warp warps[most / 32];
static fiber *running;
static void *loop;
static void (*body)(parameter);
static parameter with;
static std::vector<unsigned char *> stacks;

#if defined(__x86_64__)
extern "C" void standin_switch(void **from, void *to);
asm(R"(
	.text
	.globl standin_switch
	.hidden standin_switch
standin_switch:
	push %rbp
	push %rbx
	push %r12
	push %r13
	push %r14
	push %r15
	mov %rsp, (%rdi)
	mov %rsi, %rsp
	pop %r15
	pop %r14
	pop %r13
	pop %r12
	pop %rbx
	pop %rbp
	ret
)");
#else
#error "the stand-in switches between fibers on x86-64 alone"
#endif

PLAIN static void enter() {
	body(with);
	running->is = ended;
	standin_switch(&running->sp, loop);
	abort();
}

PLAIN static void leave(state s) {
	fiber *f = running;
	f->is = s;
	standin_switch(&f->sp, loop);
}
PLAIN void meet_block() { leave(at_block); }
PLAIN void meet_warp() { leave(at_warp); }

PLAIN static void resume(fiber *f) {
	running = f;
	now = &f->of;
	if (f->is == fresh) {
		if (stacks.empty()) {
			void *m = mmap(nullptr, stack, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
			if (m == MAP_FAILED)
				fail("no memory for a thread");
			stacks.push_back((unsigned char *)m);
		}
		f->stack = stacks.back();
		stacks.pop_back();
		void **top = (void **)(f->stack + stack) - 3; // slot for enter's return address, which offsets the stack by 8 bytes as a call does
		*--top = (void *)enter;
		top -= 6;
		f->sp = top;
	}
	f->is = ready;
	standin_switch(&loop, f->sp);
	if (f->is == ended)
		stacks.push_back(f->stack);
}

// run runs the threads of one block.
PLAIN static void run(unsigned n, const char *name) {
	for (unsigned i = 0; i < n; i++) {
		fibers[i].of = {{i, 0, 0}, i % 32, 0, &warps[i / 32]};
		fibers[i].is = fresh;
	}
	unsigned count = (n + 31) / 32;
	for (unsigned done = 0; done < n;) {
		unsigned waiting = 0, first = chance() % count;
		done = 0;
		for (unsigned k = 0; k < count; k++) {
			unsigned from = (first + k) % count * 32, lanes = min(32, (int)(n - from));
			for (;;) {
				// An odd step visits all of 32 lanes in another order each time.
				unsigned at = chance() % 32, step = chance() % 32 | 1, together = 0, over = 0, apart = 0;
				for (unsigned i = 0; i < 32; i++, at = (at + step) % 32) {
					fiber *f = &fibers[from + at];
					if (at >= lanes)
						continue;
					if (f->is == fresh || f->is == ready)
						resume(f);
					together += f->is == at_warp;
					over += f->is == ended;
					apart += f->is == at_block;
				}
				if (together == 0) {
					done += over;
					waiting += apart;
					break;
				}
				if (together != lanes)
					fail("lanes of a warp wait for others that have ended or are at another barrier, in ", name);
				for (unsigned i = 0; i < lanes; i++)
					fibers[from + i].is = ready;
			}
		}
		if (waiting == 0)
			continue;
		if (waiting != n)
			fail("threads wait at a barrier that others have missed, in ", name);
		for (unsigned i = 0; i < n; i++)
			fibers[i].is = ready;
	}
}

// Device memory.

static const uint32_t unwritten = 0x7fc0dead, beside = 0x7fc0beef;
static const size_t guard = 64; // guard words on each side of an allocation

struct allocation {
	size_t bytes;
	uint32_t *all;
};
static std::map<uintptr_t, allocation> memory;
static size_t taken;

static void check(const allocation &a, const char *when) {
	size_t words = (a.bytes + 3) / 4;
	for (size_t i = 0; i < guard; i++)
		if (a.all[i] != beside || a.all[guard + words + i] != beside)
			fail("a kernel wrote beside an allocation, which was seen ", when);
}

// within reports whether a byte range lies inside a single allocation.
static bool within(uintptr_t at, size_t bytes) {
	auto next = memory.upper_bound(at);
	if (next == memory.begin())
		return false;
	auto a = std::prev(next);
	return at + bytes <= a->first + a->second.bytes;
}

// Streams. Queued operations run only when the host synchronizes: in order within a stream, and in any order across streams.

struct event {
	uint64_t recorded = 0, reached = 0;
	double at = 0;
};
struct op {
	event *until; // waits until its turn is reached
	uint64_t turn;
	std::function<int()> act;
};
struct stream {
	std::deque<op> ops;
	uintptr_t context;
};
static std::vector<stream *> streams;
static std::mutex lock;
static int broken; // error code that all later calls return

static double seconds() {
	timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec + 1e-9 * t.tv_nsec;
}

static int drain(stream *s) {
	while (!s->ops.empty()) {
		bool moved = false;
		size_t n = streams.size(), first = chance() % n;
		for (size_t k = 0; k < n && !moved; k++) {
			stream *o = streams[(first + k) % n];
			if (o->ops.empty())
				continue;
			op &next = o->ops.front();
			if (next.until && next.until->reached < next.turn)
				continue;
			moved = true;
			if (next.act)
				if (int code = next.act())
					return broken = code;
			o->ops.pop_front();
		}
		if (!moved)
			fail("streams wait for each other");
	}
	return 0;
}

// Faults.

struct fault {
	std::string name;
	long call;
	int code; // -1: the process ends; -2: the call does nothing
};

static std::vector<fault> faults() {
	std::vector<fault> all;
	const char *text = getenv("STANDIN_FAULT");
	std::string s = text ? text : "";
	for (size_t at = 0; at < s.size();) {
		size_t end = s.find(',', at);
		std::string one = s.substr(at, end == std::string::npos ? end : end - at);
		size_t a = one.find(':'), b = one.rfind(':');
		if (a == std::string::npos || a == b)
			fail("STANDIN_FAULT is no list of name:call:code: ", s.c_str());
		std::string code = one.substr(b + 1);
		all.push_back({one.substr(0, a), atol(one.substr(a + 1).c_str()), code == "exit" ? -1 : code == "skip" ? -2 : atoi(code.c_str())});
		at = end == std::string::npos ? s.size() : end + 1;
	}
	return all;
}

static int called(const char *name) {
	static std::vector<fault> all = faults();
	static std::map<std::string, long> calls;
	if (broken)
		return broken;
	if (all.empty())
		return 0;
	long n = ++calls[name];
	for (fault &f : all)
		if (f.name == name && (f.call == n || f.call == 0)) {
			if (f.code == -1)
				_exit(71);
			if ((f.code >= 700 && f.code != 800 && f.code != 801) || f.code == 214 || f.code == 220)
				broken = f.code;
			return f.code;
		}
	return 0;
}

static long number(const char *name, long otherwise) {
	const char *text = getenv(name);
	return text ? atol(text) : otherwise;
}

static std::vector<int> gpus() {
	std::vector<int> all;
	char *text = getenv("STANDIN_GPUS");
	if (!text)
		return {90};
	while (int capability = strtol(text + (*text == ','), &text, 10))
		all.push_back(capability);
	return all;
}

// A context is the number of its GPU plus 1. Streams and kernels work only in the context in which they were made.
static thread_local uintptr_t context;

struct module {
	std::string ptx;
	uintptr_t context;
};
struct kernel {
	void *code;
	uintptr_t context;
};

} // namespace standin

using namespace standin;

#define CALL                                        \
	std::lock_guard<std::mutex> held(standin::lock); \
	if (int code = called(__func__))                 \
		return code < 0 ? 0 : code;

EXPORT int cuInit(unsigned) {
	CALL return gpus().empty() ? 100 : 0;
}
EXPORT int cuDriverGetVersion(int *v) {
	CALL *v = number("STANDIN_VERSION", 13000);
	return 0;
}
EXPORT int cuDeviceGetCount(int *n) {
	CALL *n = gpus().size();
	return 0;
}
EXPORT int cuDeviceGet(int *d, int i) {
	CALL *d = i;
	return i < (int)gpus().size() ? 0 : 101;
}
EXPORT int cuDeviceGetName(char *name, int room, int) {
	CALL snprintf(name, room, "Stand-in");
	return 0;
}
EXPORT int cuDeviceGetAttribute(int *v, int attribute, int d) {
	CALL *v = attribute == 16 ? 2 : attribute == 75 ? gpus()[d] / 10 : attribute == 76 ? gpus()[d] % 10 : 0;
	return 0;
}
EXPORT int cuDeviceTotalMem_v2(size_t *n, int) {
	CALL *n = number("STANDIN_MEMORY", 1l << 32);
	return 0;
}
EXPORT int cuDevicePrimaryCtxSetFlags_v2(int, unsigned) { CALL return 0; }
EXPORT int cuDevicePrimaryCtxRetain(void **c, int d) {
	CALL *c = (void *)(uintptr_t)(d + 1);
	return 0;
}
EXPORT int cuCtxSetCurrent(void *c) { CALL return (context = (uintptr_t)c) ? 0 : 201; }
EXPORT int cuMemGetInfo_v2(size_t *free, size_t *total) {
	CALL *total = number("STANDIN_MEMORY", 1l << 32);
	*free = *total - taken;
	return 0;
}

EXPORT int cuMemAlloc_v2(uintptr_t *at, size_t bytes) {
	CALL if (bytes == 0) return 1;
	if (taken + bytes > (size_t)number("STANDIN_MEMORY", 1l << 32))
		return 2;
	size_t words = (bytes + 3) / 4 + 2 * guard;
	uint32_t *all = (uint32_t *)malloc(4 * words);
	for (size_t i = 0; i < words; i++)
		all[i] = i < guard || i >= words - guard ? beside : unwritten;
	*at = (uintptr_t)(all + guard);
	memory[*at] = {bytes, all};
	taken += bytes;
#ifdef __SANITIZE_ADDRESS__
	__asan_poison_memory_region(all, 4 * guard);
	__asan_poison_memory_region((char *)*at + bytes, 4 * guard);
#endif
	return 0;
}
EXPORT int cuMemFree_v2(uintptr_t at) {
	CALL auto a = memory.find(at);
	if (a == memory.end())
		fail("memory is freed that is not reserved");
	for (stream *s : streams)
		if (int code = drain(s)) // as the real one does
			return code;
#ifdef __SANITIZE_ADDRESS__
	__asan_unpoison_memory_region(a->second.all, 4 * (2 * guard + (a->second.bytes + 3) / 4));
#endif
	check(a->second, "when it was freed");
	taken -= a->second.bytes;
	memset(a->second.all, 0xff, a->second.bytes);
	free(a->second.all);
	memory.erase(a);
	return 0;
}
static std::set<void *> registered;
EXPORT int cuMemHostRegister_v2(void *at, size_t, unsigned) {
	CALL if (!registered.insert(at).second) fail("host memory is registered twice");
	return 0;
}
EXPORT int cuMemHostUnregister(void *at) {
	CALL if (!registered.erase(at)) fail("host memory is unregistered that is not registered");
	return 0;
}

static int enqueue(stream *s, std::function<int()> act, event *until = nullptr, uint64_t turn = 0) {
	s->ops.push_back({until, turn, act});
	return 0;
}
EXPORT int cuMemcpyHtoDAsync_v2(uintptr_t to, const void *from, size_t n, stream *s) {
	CALL if (!within(to, n)) fail("a copy to the device goes beside its memory");
	return enqueue(s, [=] { memcpy((void *)to, from, n); return 0; });
}
EXPORT int cuMemcpyDtoHAsync_v2(void *to, uintptr_t from, size_t n, stream *s) {
	CALL if (!within(from, n)) fail("a copy from the device comes from beside its memory");
	return enqueue(s, [=] {
		const uint32_t *words = (const uint32_t *)from;
		for (size_t i = 0; i < n / 4; i++)
			if ((words[i] & 0x7fffffff) == unwritten)
				fail(("word " + std::to_string(i) + " of " + std::to_string(n / 4) + " that are copied from the device follows from memory that nobody has written").c_str());
		memcpy(to, words, n);
		return 0;
	});
}
EXPORT int cuMemsetD32Async(uintptr_t at, unsigned v, size_t n, stream *s) {
	CALL if (!within(at, 4 * n)) fail("a fill goes beside the device's memory");
	return enqueue(s, [=] {
		for (size_t i = 0; i < n; i++)
			((uint32_t *)at)[i] = v;
		return 0;
	});
}
EXPORT int cuStreamCreate(stream **s, unsigned) {
	CALL streams.push_back(*s = new stream{{}, context});
	return 0;
}
EXPORT int cuStreamDestroy_v2(stream *s) {
	CALL drain(s);
	for (size_t i = 0; i < streams.size(); i++)
		if (streams[i] == s)
			streams.erase(streams.begin() + i--);
	delete s;
	return 0;
}
EXPORT int cuStreamSynchronize(stream *s) {
	CALL int failed = drain(s);
#ifndef __SANITIZE_ADDRESS__
	for (auto &a : memory)
		check(a.second, "when a stream was waited for");
#endif
	return failed;
}
EXPORT int cuEventCreate(event **e, unsigned) {
	CALL *e = new event;
	return 0;
}
EXPORT int cuEventDestroy_v2(event *e) {
	CALL delete e;
	return 0;
}
EXPORT int cuEventRecord(event *e, stream *s) {
	CALL uint64_t turn = ++e->recorded;
	return enqueue(s, [=] { e->reached = turn; e->at = seconds(); return 0; });
}
EXPORT int cuStreamWaitEvent(stream *s, event *e, unsigned) { CALL return enqueue(s, nullptr, e, e->recorded); }
EXPORT int cuEventElapsedTime(float *ms, event *from, event *to) {
	CALL *ms = 1e3 * (to->at - from->at);
	return 0;
}
EXPORT int cuModuleLoadData(module **m, const char *image) {
	CALL const char *target = strstr(image, ".target sm_");
	if (!target)
		return 200;
	int needs = atoi(target + 11);
	if (needs > gpus()[context - 1] || (needs < 80 && (strstr(image, ".tf32") || strstr(image, ".bf16"))))
		return 218;
	*m = new module{image, context};
	return 0;
}
EXPORT int cuModuleGetFunction(kernel **f, module *m, const char *name) {
	CALL Dl_info self;
	dladdr((void *)cuModuleGetFunction, &self);
	void *library = dlopen(self.dli_fname, RTLD_NOW | RTLD_NOLOAD);
	*f = new kernel{dlsym(library, name), m->context};
	dlclose(library);
	return (*f)->code && m->ptx.find(std::string(".entry ") + name + "(") != std::string::npos ? 0 : 500;
}
EXPORT int cuLaunchKernel(kernel *of_module, unsigned gx, unsigned gy, unsigned gz, unsigned threads, unsigned, unsigned, unsigned bytes, stream *s, void **list, void **) {
	CALL if (threads == 0 || threads > most || gy > 65535 || gz > 65535 || bytes > 48 << 10) return 1;
	if (of_module->context != context || s->context != context)
		return 400;
	void *f = of_module->code;
	parameter p = *(parameter *)list[0];
	Dl_info of;
	const char *name = dladdr(f, &of) && of.dli_sname ? of.dli_sname : "a kernel";
	return enqueue(s, [=] {
		shared = (unsigned char *)malloc(bytes + 1);
		shared_bytes = bytes;
		size = {threads, 1, 1};
		blocks = {gx, gy, gz};
		body = (void (*)(parameter))f;
		with = p;
		uint64_t all = (uint64_t)gx * gy * gz, first = chance() % all;
		for (uint64_t i = 0; i < all; i++) {
			uint64_t b = (first + i) % all;
			block = {(unsigned)(b % gx), (unsigned)(b / gx % gy), (unsigned)(b / gx / gy)};
			for (unsigned k = 0; k + 4 <= bytes; k += 4)
				memcpy(shared + k, &unwritten, 4);
			run(threads, name);
		}
		free(shared);
		return 0;
	});
}
EXPORT int cuGetErrorName(int code, const char **name) {
	static const std::map<int, const char *> all = {
		{1, "CUDA_ERROR_INVALID_VALUE"}, {2, "CUDA_ERROR_OUT_OF_MEMORY"}, {46, "CUDA_ERROR_DEVICE_UNAVAILABLE"}, {100, "CUDA_ERROR_NO_DEVICE"},
		{221, "CUDA_ERROR_JIT_COMPILER_NOT_FOUND"}, {222, "CUDA_ERROR_UNSUPPORTED_PTX_VERSION"}, {500, "CUDA_ERROR_NOT_FOUND"}, {700, "CUDA_ERROR_ILLEGAL_ADDRESS"}, {719, "CUDA_ERROR_LAUNCH_FAILED"}, {803, "CUDA_ERROR_SYSTEM_DRIVER_MISMATCH"},
	};
	auto found = all.find(code);
	*name = found == all.end() ? nullptr : found->second;
	return found == all.end();
}
