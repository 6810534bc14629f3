package broker

import (
	"cmp"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

func TestWatchdog(t *testing.T) {
	for name, c := range map[string]struct {
		full    bool          // the disk is full for a moment as the server stops answering
		silence time.Duration // how long the server does not answer
		want    error
	}{
		"slow":                  {false, 30 * time.Second, nil},
		"deadlocked":            {false, time.Hour, tidemill.ErrUnavailable},
		"deadlocked, full disk": {true, 10 * time.Second, tidemill.ErrFull},
		"brief, full disk":      {true, 3 * time.Second, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			stop, began := make(chan struct{}), time.Now().Add(time.Minute)
			defer close(stop)
			ask := func() {
				if time.Now().After(began) {
					select {
					case <-time.After(time.Until(began.Add(c.silence))):
					case <-stop:
					}
				}
			}
			w := startWatchdog(stop, ask, func() bool { return c.full && time.Since(began).Abs() < 2*time.Second })
			retry.Sleep(t.Context(), time.Until(began))
			if err := cmp.Or(w.CheckStalled(), w.CheckDeadlocked()); err != nil {
				t.Fatalf("%s: while the server answers: %v", name, err)
			}
			retry.Sleep(t.Context(), 9500*time.Millisecond)
			if stalled := w.CheckStalled() != nil; stalled != (c.silence >= 10*time.Second) {
				t.Errorf("%s: stalled is %v", name, stalled)
			}
			retry.Sleep(t.Context(), 2*time.Minute)
			if err := w.CheckDeadlocked(); !errors.Is(err, c.want) || (w.CheckStalled() == nil) != (c.want == nil) {
				t.Errorf("%s: got %v and %v, want %v", name, err, w.CheckStalled(), c.want)
			}
			if c.want != nil && !errors.Is(w.callUnlessServerHangs(func() { <-stop }), c.want) {
				t.Errorf("%s: a call to the hung server does not fail", name)
			}
		})
	}
}
