package serving

import (
	"errors"
	"math/rand/v2"
	"sync"
	"time"
)

// overloadError is the error of a request that was refused because the server is overloaded.
type overloadError struct {
	error
	after time.Duration
}

func (r *overloadError) Unwrap() error { return r.error }

// RetryAfter returns the time after which the client may retry. Package rpc passes it to the client.
func (r *overloadError) RetryAfter() time.Duration { return r.after }

// retryPacer spreads the retries of refused requests over time. A refusal is cheap, but clients that all retry at once
// would leave no time for predictions.
type retryPacer struct {
	each time.Duration // interval between two scheduled retries

	mu   sync.Mutex
	next time.Time // time of the last scheduled retry
}

const (
	retriesPerSlot = 200 // retries per second and processor
	minRetryAfter  = 50 * time.Millisecond
	maxRetryAfter  = 2 * time.Second
)

func newRetryPacer(slots int) *retryPacer {
	return &retryPacer{each: time.Second / time.Duration(retriesPerSlot*max(1, slots))}
}

// nextRetryDelay returns the retry delay for a request that is refused now.
func (r *retryPacer) nextRetryDelay(now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next = r.next.Add(r.each)
	if least := now.Add(minRetryAfter); r.next.Before(least) {
		r.next = least
	}
	if most := now.Add(maxRetryAfter); r.next.After(most) {
		r.next = most
		return maxRetryAfter/2 + rand.N(maxRetryAfter/2) // too many retries to schedule one by one, so choose a random delay
	}
	return r.next.Sub(now)
}

// withRetryAfter adds a retry delay to err if it reports overload.
func (s *Server) withRetryAfter(err error) error {
	if errors.Is(err, errLate) || errors.Is(err, errOverloaded) {
		return &overloadError{err, s.retries.nextRetryDelay(s.cfg.Now())}
	}
	return err
}
