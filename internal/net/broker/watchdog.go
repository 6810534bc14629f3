package broker

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
)

// The NATS server can deadlock when a write fails on a full disk: it then takes a store's lock twice. It reports nothing, and
// every call that needs that lock waits for ever. The only remedy is to end the process.

// The limits count ticks, so that a pause of the process is not taken for a deadlock.
const (
	watchTick    = time.Second
	stalledTicks = 5  // ticks without an answer until the server counts as stalled, or as hung if the disk has been full
	hungTicks    = 60 // ticks without an answer until the server counts as hung
	fullBytes    = 1 << 20
)

// A Watchdog asks a server for its state every second tick. A nil Watchdog reports no error.
type Watchdog struct {
	stalled atomic.Bool
	hung    chan struct{} // closed once err is set
	err     error
}

// startWatchdog starts a Watchdog, which runs until stop is closed. ask must take the locks of all stores. full reports whether
// the disk is full.
func startWatchdog(stop <-chan struct{}, ask func(), full func() bool) *Watchdog {
	w := &Watchdog{hung: make(chan struct{})}
	go func() {
		tick := time.NewTicker(watchTick)
		defer tick.Stop()
		var answered chan struct{}
		for waited, sinceFull := 0, hungTicks; ; {
			select {
			case <-stop:
				return
			case <-tick.C:
			}
			sinceFull++
			if full() {
				sinceFull = 0
			}
			if answered == nil {
				answered = runInGoroutine(ask)
				continue
			}
			select {
			case <-answered:
				answered, waited = nil, 0
			default:
				waited++
			}
			w.stalled.Store(waited >= stalledTicks)
			if w.err = checkNotHung(waited, sinceFull < hungTicks); w.err != nil {
				close(w.hung)
				return
			}
		}
	}()
	return w
}

// checkNotHung returns an error if a server that has not answered for a number of ticks counts as hung.
func checkNotHung(waited int, wasFull bool) error {
	switch {
	case wasFull && waited >= stalledTicks:
		return errDiskFull
	case waited >= hungTicks:
		return fmt.Errorf("the embedded NATS server has not answered for %v; check the disk and start the node again: %w", hungTicks*watchTick, tidemill.ErrUnavailable)
	}
	return nil
}

var errDiskFull = fmt.Errorf("the stream's disk is full; free space and start the node again: %w", tidemill.ErrFull)

// runInGoroutine calls f in a new goroutine, and returns a channel that is closed when f has returned.
func runInGoroutine(f func()) chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	return done
}

// CheckStalled returns an error while the server has not answered for some seconds.
func (w *Watchdog) CheckStalled() error {
	if w == nil || !w.stalled.Load() {
		return nil
	}
	return fmt.Errorf("the embedded NATS server does not answer: %w", tidemill.ErrUnavailable)
}

// CheckDeadlocked returns an error once the server is taken to be deadlocked.
func (w *Watchdog) CheckDeadlocked() error {
	if w == nil {
		return nil
	}
	select {
	case <-w.hung:
		return w.err
	default:
		return nil
	}
}

// callUnlessServerHangs calls f, which uses the server. If the server hangs first, call abandons f and returns an error.
func (w *Watchdog) callUnlessServerHangs(f func()) error {
	select {
	case <-runInGoroutine(f):
		return nil
	case <-w.hung:
		return w.err
	}
}
