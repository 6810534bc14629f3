package node

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// A shutdown that hangs ends with an error, whether a signal or a failure began it.
func TestLastDeadline(t *testing.T) {
	for _, cause := range []error{nil, tidemill.ErrFull} {
		synctest.Test(t, func(t *testing.T) {
			n, release := &Node{cfg: Config{DrainTimeout: 20 * time.Second}}, make(chan struct{})
			defer close(release)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			began := time.Now()
			err := n.runWithShutdownDeadline(ctx, func(stopping func(error)) error {
				retry.Sleep(t.Context(), time.Hour)
				if cause == nil {
					cancel()
				} else {
					stopping(cause)
				}
				<-release
				return nil
			})
			if took := time.Since(began) - time.Hour; !errors.Is(err, cmp.Or(cause, tidemill.ErrUnavailable)) || took != 50*time.Second {
				t.Errorf("after %v: %v", took, err)
			}
		})
	}
}
