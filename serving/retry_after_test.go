package serving

import (
	"testing"
	"time"
)

// The retries of refused requests are spread over time, and no delay is long, however many requests are refused.
func TestReturns(t *testing.T) {
	r := newRetryPacer(2)
	now := time.Unix(1000, 0)
	var last time.Duration
	for i := range 400 {
		after := r.nextRetryDelay(now)
		if i > 0 && after != last+r.each || after < minRetryAfter || after > maxRetryAfter {
			t.Fatalf("the refused one %d comes after %v, the one before it after %v", i, after, last)
		}
		last = after
	}
	for range 10_000 {
		if after := r.nextRetryDelay(now); after < maxRetryAfter/2 || after > maxRetryAfter {
			t.Fatalf("one of very many comes after %v", after)
		}
	}
	if after := r.nextRetryDelay(now.Add(time.Minute)); after != minRetryAfter {
		t.Errorf("the first one after a calm minute comes after %v", after)
	}
}
