package engine

import (
	"sync"
	"sync/atomic"
)

// CoreBudget is a budget of processor cores shared by the steppers of a process, so that together they do not use more
// goroutines than there are cores. A stepper counts its own core while it computes, and borrows idle ones. Results do
// not depend on how many cores it gets. A nil *Cores has no cores to lend.
type CoreBudget struct {
	n    int32
	busy atomic.Int32
}

// NewCoreBudget returns a budget of n cores, or of 1 if n is smaller.
func NewCoreBudget(n int) *CoreBudget { return &CoreBudget{n: int32(max(1, n))} }

// N returns the number of cores. It returns 1 if c is nil.
func (c *CoreBudget) N() int {
	if c == nil {
		return 1
	}
	return int(c.n)
}

// ClaimOwnCore marks the caller's own core as busy, even if no core is idle. Leave releases it.
func (c *CoreBudget) ClaimOwnCore() {
	if c != nil {
		c.busy.Add(1)
	}
}

// Take borrows an idle core and reports whether there was one. Leave releases it.
func (c *CoreBudget) Take() bool {
	if c == nil {
		return false
	}
	for {
		busy := c.busy.Load()
		if busy >= c.n {
			return false
		}
		if c.busy.CompareAndSwap(busy, busy+1) {
			return true
		}
	}
}

// ReleaseCore releases one core.
func (c *CoreBudget) ReleaseCore() {
	if c != nil {
		c.busy.Add(-1)
	}
}

// RunOnIdleCores calls work(0) on the caller's goroutine. For each idle core it makes one more call concurrently, with the
// arguments 1, 2 and so on. The argument most limits the total number of calls. Spread waits for all calls and returns
// their number. The calls must divide the work among themselves.
func (c *CoreBudget) RunOnIdleCores(most int, work func(hand int)) (hands int) {
	c.ClaimOwnCore()
	var others sync.WaitGroup
	for hands = 1; hands < most && c.Take(); hands++ {
		hand := hands
		others.Go(func() {
			defer c.ReleaseCore()
			work(hand)
		})
	}
	work(0)
	c.ReleaseCore()
	others.Wait()
	return hands
}
