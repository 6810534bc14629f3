package engine

import (
	"sync"
	"sync/atomic"

	"github.com/tidemill/tidemill/internal/system/cores"
)

// cachedValues is the number of parameter values up to which a round's rows stay in one core's cache from the pull to the push.
const cachedValues = 1 << 15

// WorthSharing reports whether a round that reads and updates the given number of parameter values should use several cores.
// Sharing a small round costs processor time, because its rows move between caches. That shortens the round only if a core is
// free besides the two that train and read ahead.
func WorthSharing(values int) bool { return values >= cachedValues || cores.Count() > 2 }

// Cores is a budget of processor cores shared by the steppers of a process, so that together they do not use more
// goroutines than there are cores. A stepper counts its own core while it computes, and borrows idle ones. Results do
// not depend on how many cores it gets. A nil *Cores has no cores to lend.
type Cores struct {
	n    int32
	busy atomic.Int32
}

// NewCoreBudget returns a budget of n cores, or of 1 if n is smaller.
func NewCoreBudget(n int) *Cores { return &Cores{n: int32(max(1, n))} }

// N returns the number of cores. It returns 1 if c is nil.
func (c *Cores) N() int {
	if c == nil {
		return 1
	}
	return int(c.n)
}

// Enter marks the caller's own core as busy, even if no core is idle. Leave releases it.
func (c *Cores) Enter() {
	if c != nil {
		c.busy.Add(1)
	}
}

// Take borrows an idle core and reports whether there was one. Leave releases it.
func (c *Cores) Take() bool {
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

// Leave releases one core.
func (c *Cores) Leave() {
	if c != nil {
		c.busy.Add(-1)
	}
}

// Spread calls work(0) on the caller's goroutine. For each idle core it makes one more call concurrently, with the
// arguments 1, 2 and so on. The argument most limits the total number of calls. Spread waits for all calls and returns
// their number. The calls must divide the work among themselves.
func (c *Cores) Spread(most int, work func(hand int)) (hands int) {
	c.Enter()
	var others sync.WaitGroup
	for hands = 1; hands < most && c.Take(); hands++ {
		hand := hands
		others.Go(func() {
			defer c.Leave()
			work(hand)
		})
	}
	work(0)
	c.Leave()
	others.Wait()
	return hands
}
