// bridge calls functions of C libraries for a program that has no C library itself.
//
// It maps the shared memory passed as file descriptor 3, and writes its address and those of the loader's functions to
// stdout. Each lane is then a thread that executes lists of calls from that memory. A call is the address of a function
// and up to 13 integer arguments. The bridge exits when its stdin is closed, which happens when the program exits.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/futex.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

// call is one entry of a list of calls. If check is set, a non-zero result ends the list.
struct call {
	uint64_t function, check, result;
	uint64_t argument[13];
};

// lane is the header that a thread shares with the program. The program increments asked when calls are ready, and the thread
// updates done when it has finished them. failed is then the index of the call that failed, or the number of calls.
struct lane {
	_Atomic uint32_t asked, done;
	uint64_t count, failed, calls;
};

typedef uint64_t function(uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t);

static void *serve(void *at) {
	struct lane *l = at;
	for (uint32_t n = 0;;) {
		uint32_t now;
		for (int spins = 0; (now = atomic_load(&l->asked)) == n; spins++)
			if (spins > 200)
				syscall(SYS_futex, &l->asked, FUTEX_WAIT, n, NULL, NULL, 0);
		n = now;
		if (l->count == 0)
			return NULL;
		uint64_t i = 0;
		for (struct call *c = (struct call *)l->calls; i < l->count; i++, c++) {
			uint64_t *a = c->argument;
			c->result = ((function *)c->function)(a[0], a[1], a[2], a[3], a[4], a[5], a[6], a[7], a[8], a[9], a[10], a[11], a[12]);
			if (c->check && (int32_t)c->result != 0)
				break;
		}
		l->failed = i;
		atomic_store(&l->done, n);
		syscall(SYS_futex, &l->done, FUTEX_WAKE, 1, NULL, NULL, 0);
	}
}

static uint64_t start(struct lane *l) {
	pthread_t t;
	int failed = pthread_create(&t, NULL, serve, l);
	if (!failed)
		pthread_detach(t);
	return failed;
}

int main(void) {
	prctl(PR_SET_NAME, "tidemill-gpu");
	struct stat s;
	if (fstat(3, &s) != 0)
		return 2;
	void *memory = mmap(NULL, s.st_size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE, 3, 0);
	if (memory == MAP_FAILED)
		return 3;
	// The first lane is at the beginning; it can start others.
	struct lane *first = memory;
	uint64_t hello[] = {(uint64_t)memory, (uint64_t)start, (uint64_t)dlopen, (uint64_t)dlsym, (uint64_t)dlerror};
	if (start(first) != 0)
		return 4;
	if (write(1, hello, sizeof hello) != sizeof hello)
		return 5;
	char c;
	while (read(0, &c, 1) > 0) {
	}
	_exit(0);
}
