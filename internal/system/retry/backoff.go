package retry

import (
	"context"
	"errors"
	"time"

	"github.com/tidemill/tidemill"
)

// Sleep waits for d or until ctx ends. It returns false if ctx ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// Backoff is an exponential back-off. The first wait lasts First, and each later one twice as long, up to Most.
type Backoff struct {
	First, Most time.Duration

	next time.Duration // length of the next wait; 0 means First
}

// Wait sleeps for the next back-off interval or until ctx ends. It returns false if ctx ended.
func (b *Backoff) Wait(ctx context.Context) bool {
	d := max(b.next, b.First)
	b.next = min(2*d, b.Most)
	return Sleep(ctx, d)
}

// outageWait is the longest wait between two attempts to reach a store or a stream.
const outageWait = 2 * time.Second

// WaitAfter is Wait for an attempt that failed with err. During an outage the wait does not grow beyond two seconds, so that the
// work continues, and its reported problem clears, soon after the outage.
func (b *Backoff) WaitAfter(ctx context.Context, err error) bool {
	if errors.Is(err, tidemill.ErrUnavailable) {
		b.next = min(b.next, outageWait)
	}
	return b.Wait(ctx)
}

// Reset restarts the back-off, so that the next wait has the initial length b.First.
func (b *Backoff) Reset() { b.next = 0 }
