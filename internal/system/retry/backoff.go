package retry

import (
	"context"
	"errors"
	"time"

	"github.com/cenkalti/backoff/v5"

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

	intervals backoff.ExponentialBackOff
}

// next returns the length of the next wait.
func (b *Backoff) next() time.Duration {
	b.intervals.InitialInterval, b.intervals.MaxInterval, b.intervals.Multiplier = b.First, b.Most, 2
	return b.intervals.NextBackOff()
}

// While calls f until it succeeds, again refuses its error, or ctx ends. It returns the last error of f.
func (b Backoff) While(ctx context.Context, again func(error) bool, f func() error) (last error) {
	intervals := &backoff.ExponentialBackOff{InitialInterval: b.First, MaxInterval: b.Most, Multiplier: 2}
	_, _ = backoff.Retry(ctx, func() (none struct{}, err error) {
		if last = f(); last != nil && ctx.Err() == nil && again(last) {
			err = last
		}
		return none, err
	}, backoff.WithBackOff(intervals), backoff.WithMaxElapsedTime(0))
	return last
}

// Wait sleeps for the next interval or until ctx ends. It returns false if ctx ended. It is for loops that do more than repeat one call.
func (b *Backoff) Wait(ctx context.Context) bool { return Sleep(ctx, b.next()) }

// outageWait is the longest wait between two attempts to reach a store or a stream.
const outageWait = 2 * time.Second

// WaitAfter is Wait for an attempt that failed with err. During an outage it waits at most two seconds, so that the
// work continues, and its reported problem clears, soon after the outage.
func (b *Backoff) WaitAfter(ctx context.Context, err error) bool {
	wait := b.next()
	if errors.Is(err, tidemill.ErrUnavailable) {
		wait = min(wait, max(b.First, outageWait))
	}
	return Sleep(ctx, wait)
}

// Reset restarts the back-off, so that the next wait has the initial length b.First.
func (b *Backoff) Reset() { b.intervals.Reset() }
