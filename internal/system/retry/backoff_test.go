package retry_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill/internal/system/retry"
)

func TestBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		b := retry.Backoff{First: time.Second, Most: 5 * time.Second}
		var waits []time.Duration
		for i := range 6 {
			if i == 4 {
				b.Reset()
			}
			began := time.Now()
			if !b.Wait(ctx) {
				t.Error("ctx has not ended")
			}
			waits = append(waits, time.Since(began)/time.Second)
		}
		if !slices.Equal(waits, []time.Duration{1, 2, 4, 5, 1, 2}) {
			t.Errorf("waits of %v seconds", waits)
		}
		time.AfterFunc(time.Second, stop)
		began := time.Now()
		if b.Wait(ctx) || time.Since(began) != time.Second {
			t.Error("a wait outlasts its context")
		}
	})
}
