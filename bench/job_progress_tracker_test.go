package bench

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill/internal/system/retry"
)

func TestASlowJobIsAwaitedAndAStalledOneIsNot(t *testing.T) {
	const want, patience = 1000, time.Minute
	for _, c := range []struct {
		what    string
		perRow  time.Duration
		stopsAt int64
		err     error
	}{
		{"slow", patience / 200, want, nil},
		{"crawling", patience / 50, want, context.DeadlineExceeded},
		{"stalled before the last row", time.Millisecond, want - 1, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &progressTracker{applied: map[string]int64{}, changed: make(chan struct{})}
			go func() {
				for rows := int64(1); rows <= c.stopsAt && retry.Sleep(t.Context(), c.perRow); rows++ {
					p.recordExamples("ps", rows, time.Now())
				}
			}()
			if err := p.awaitTrained(t.Context(), want, patience); !errors.Is(err, c.err) {
				t.Errorf("%s: %v, want %v", c.what, err, c.err)
			}
		})
	}
}
