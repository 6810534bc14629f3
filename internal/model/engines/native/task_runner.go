package native

import (
	"sync"
	"sync/atomic"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// # Blocks on idle CPUs
//
// The native engine computes a batch in blocks whose activations stay in cache, and splits each block into tasks.
//
// A training step borrows only idle CPUs for them. One partition can thus use the whole machine, and many partitions never oversubscribe
// it.
//
// A batch whose examples read fewer than 65,536 parameter values stays on one CPU, because waking another takes as long as the work.
//
// Rejected:
//   - Partial gradients per thread. Results would depend on the thread count, or each batch would have to add up a fixed number of copies
//     of all weights.
//   - A pool of waiting goroutines. It must be stopped and can leak, while starting a goroutine takes a microsecond.
//
// Limits. A table's gradient is a single task. It becomes the bottleneck beyond about eight CPUs.

// goroutineScratch holds the scratch buffers of one goroutine.
type goroutineScratch struct {
	gemm    *kernel.Gemm
	squares []float32 // FM's Σⱼ (xⱼ·v)² for one example, [K·Dim]
	spread  []float32 // gradients of one example's embeddings, [ids × K·Dim]
	part    []float32 // intermediate product of the cross layers, [chunk × in]
	places  []int32   // for each distinct id of the batch, 1 + its position among the ids of the current field and block; 0 if absent
	sums    []float32 // gradients summed per id, [stripIDs × stripUnits]
	partial []float32 // one strip's contribution to the embedding gradients, [stripIDs × Dim]

	unused []float32 // scratch for the squares that SumFactors writes, which attention does not need

	picked   []float32       // selected rows or columns of a weight matrix
	products []float32       // products of the ids' embeddings with one strip of the weight, for up to sharedFields fields
	shared   []kernel.Shared // for each field, the range of the products buffer that belongs to it
}

// taskRunner runs tasks on the stepper's goroutine and on idle cores. It checks for idle cores each time the stepper's
// goroutine starts a task. The tasks of one run may execute in any order and concurrently.
type taskRunner struct {
	cores   *engine.Cores
	lanes   []*goroutineScratch // one lane per core; the first belongs to the stepper's goroutine
	helpers []func()            // goroutine functions for the other lanes

	do      func(ln *goroutineScratch, task int)
	tasks   int32
	next    atomic.Int32
	running sync.WaitGroup
	failed  atomic.Pointer[any] // panic value of a helper goroutine
}

func newTaskRunner(level kernel.Level, cores *engine.Cores) *taskRunner {
	c := &taskRunner{cores: cores}
	for i := range cores.N() {
		ln := &goroutineScratch{gemm: kernel.NewGemm(level)}
		c.lanes = append(c.lanes, ln)
		if i > 0 {
			c.helpers = append(c.helpers, func() { c.runHelper(ln) })
		}
	}
	return c
}

// runAllAndWait executes tasks 0 to tasks-1 and returns when all are done. If alone is true, it uses only the caller's goroutine.
func (c *taskRunner) runAllAndWait(tasks int, alone bool, do func(ln *goroutineScratch, task int)) {
	c.do, c.tasks = do, int32(tasks)
	c.next.Store(0)
	idle := c.helpers
	if alone {
		idle = nil
	}
	for {
		task := c.next.Add(1) - 1
		if task >= c.tasks {
			break
		}
		// A core may have become idle since the last task.
		for len(idle) > 0 && c.next.Load() < c.tasks && c.cores.Take() {
			c.running.Add(1)
			go idle[0]()
			idle = idle[1:]
		}
		c.do(c.lanes[0], int(task))
	}
	c.running.Wait()
	if p := c.failed.Swap(nil); p != nil {
		panic(*p)
	}
}

func (c *taskRunner) runTasksUntilNoneLeft(ln *goroutineScratch) {
	for {
		task := c.next.Add(1) - 1
		if task >= c.tasks {
			return
		}
		c.do(ln, int(task))
	}
}

func (c *taskRunner) runHelper(ln *goroutineScratch) {
	defer c.running.Done()
	defer c.cores.Leave()
	defer func() {
		if p := recover(); p != nil {
			c.failed.Store(&p)
		}
	}()
	c.runTasksUntilNoneLeft(ln)
}
