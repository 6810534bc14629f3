package retry

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
)

// Watchdog cancels a transfer that makes no progress. Unlike a deadline, it lets a large transfer take any time. Only the time
// inside Guard counts, so the caller may pause between two reads or writes.
type Watchdog struct {
	cancel context.CancelFunc

	mu      sync.Mutex
	timer   *time.Timer   // nil outside Guard
	limit   time.Duration // limit of the running call of Guard
	stalled bool
}

// NewWatchdog returns the context for a transfer, and its watchdog. The context ends with ctx, at a stall, or at Close.
func NewWatchdog(ctx context.Context) (context.Context, *Watchdog) {
	ctx, cancel := context.WithCancel(ctx)
	return ctx, &Watchdog{cancel: cancel}
}

// Guard calls f, which must return when the watchdog's context ends. If f takes longer than limit without a call of Progress,
// Guard ends that context, and the error of f is replaced by one that wraps tidemill.ErrUnavailable. Calls must not overlap.
func (w *Watchdog) Guard(limit time.Duration, f func() error) error {
	w.mu.Lock()
	w.limit = limit
	w.timer = time.AfterFunc(limit, w.giveUp)
	w.mu.Unlock()

	err := f()

	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	w.timer = nil
	if err != nil && w.stalled {
		return fmt.Errorf("no answer for %v: %w", limit.Round(time.Second), tidemill.ErrUnavailable)
	}
	return err
}

func (w *Watchdog) giveUp() {
	w.mu.Lock()
	w.stalled = true
	w.mu.Unlock()
	w.cancel()
}

// Progress restarts the limit of the running call of Guard. Any goroutine may call it.
func (w *Watchdog) Progress() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Reset(w.limit)
	}
}

// Close ends the watchdog's context.
func (w *Watchdog) Close() { w.cancel() }
