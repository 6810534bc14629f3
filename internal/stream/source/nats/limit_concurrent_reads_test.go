package nats

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestLoadsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := make(logReadSemaphore, 1)
		waited := func() (done func(), d time.Duration) {
			began := time.Now()
			done, err := l.acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return done, time.Since(began)
		}
		first, _ := waited()
		time.AfterFunc(time.Millisecond, first)
		unanswered, d := waited()
		if d != time.Millisecond {
			t.Errorf("the second request waited %v for one that took 1 ms", d)
		}
		last, d := waited()
		if d != loadTimeout {
			t.Errorf("a request without an answer held up the next for %v", d)
		}
		unanswered() // a late call to done must not release the slot of the last request
		ctx, cancel := context.WithTimeout(t.Context(), loadTimeout/2)
		defer cancel()
		if _, err := l.acquire(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a request beside the last one: %v", err)
		}
		last()
	})
}
