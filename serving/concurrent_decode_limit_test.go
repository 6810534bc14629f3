package serving

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
)

// HTTP requests have no deadline. Their wait in the queue is bounded, but their computation is not. A proxy may set a
// deadline with a header.
func TestWaitingWithoutDeadline(t *testing.T) {
	s := &Server{cfg: Config{QueueTimeout: time.Second}}
	r := httptest.NewRequest(http.MethodPost, "/", nil)
	synctest.Test(t, func(t *testing.T) {
		q := newComputeQueue(1, time.Now)
		ctx, cancel := s.httpRequestContext(r)
		defer cancel()
		if _, ok := ctx.Deadline(); ok {
			t.Error("a request without a deadline has got one for its answer")
		}
		first, err := q.waitForSlot(ctx, "a", "m", 8)
		if err != nil {
			t.Fatal(err)
		}
		late := make(chan error, 1)
		go func() { // no cost is known yet, so the request waits and is refused when its time is up
			turn, err := q.waitForSlot(ctx, "b", "m", 8)
			if err == nil {
				turn.leave(true)
			}
			late <- err
		}()
		synctest.Wait()
		<-time.After(5 * time.Second)
		if err := first.yieldBetweenParts(ctx, 4); err != nil {
			t.Error("a request that takes longer than it may wait is not answered:", err)
		}
		first.leave(true)
		if err := <-late; err != nil && !errors.Is(err, tidemill.ErrUnavailable) {
			t.Error(err)
		}
		// The queue now has a cost estimate.
		first, err = q.waitForSlot(ctx, "a", "m", 8)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := q.waitForSlot(ctx, "b", "m", 8); !errors.Is(err, tidemill.ErrUnavailable) {
			t.Error("a request that would wait for seconds is let in:", err)
		}
		first.leave(true)
	})
	r.Header.Set(envoyTimeout, "250")
	ctx, cancel := s.httpRequestContext(r)
	defer cancel()
	if d, ok := ctx.Deadline(); !ok || time.Until(d) > 250*time.Millisecond {
		t.Error("a proxy's deadline does not count")
	}
	for _, odd := range []string{"", "0", "-5", "soon", "99999999999999"} {
		r.Header.Set(envoyTimeout, odd)
		ctx, cancel := s.httpRequestContext(r)
		if _, ok := ctx.Deadline(); ok {
			t.Errorf("%q is taken for a deadline", odd)
		}
		cancel()
	}
}

// At most one large body per processor is decoded at a time. Small bodies do not wait.
func TestReading(t *testing.T) {
	s := &Server{cfg: Config{Now: time.Now}, readings: newComputeQueue(1, time.Now), retries: newRetryPacer(1)}
	var err error
	if s.metrics, err = newMetrics(nil); err != nil {
		t.Fatal(err)
	}
	done, err := s.Reading(t.Context(), "a", "m", 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	small, err := s.Reading(t.Context(), "b", "m", 100)
	if err != nil {
		t.Fatal(err)
	}
	small(true)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := s.Reading(ctx, "b", "m", 1<<20); err == nil {
		t.Error("two large bodies are decoded at a time")
	}
	done(true)
	if done, err = s.Reading(t.Context(), "b", "m", 1<<20); err != nil {
		t.Fatal(err)
	}
	done(true)
}
