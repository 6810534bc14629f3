package serving

import (
	"context"
	"time"

	"github.com/tidemill/tidemill/internal/system/cores"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Background work runs in slices of the duration workSlice. After each slice it sleeps for so long that it takes the share
// workShare of two or more cores. A request that arrives in the meantime waits for one slice at most.
//
// A low-priority thread would be simpler but worse. The Go runtime waits for every thread when a garbage collection
// starts or ends, however long other processes keep that thread from running.
const (
	workSlice = 500 * time.Microsecond
	workShare = 0.2
)

// newBackgroundWorkThrottle returns a function that background work calls frequently. It sleeps after each workSlice, which leaves
// processor time for requests.
func newBackgroundWorkThrottle(ctx context.Context) func() {
	began, restFor := time.Now(), 1/(workShare*float64(max(2, cores.Count())))-1
	return func() {
		worked := time.Since(began)
		if worked < workSlice || restFor <= 0 {
			return
		}
		// the pause is capped, because the measured work may include time spent waiting
		retry.Sleep(ctx, time.Duration(restFor*float64(min(worked, 4*workSlice))))
		began = time.Now()
	}
}

// acquireLoadSlot waits until a version may be loaded. At most one version per processor is loaded at a time. waited
// reports whether all slots were busy. The caller calls done after the load.
func (s *Server) acquireLoadSlot(ctx context.Context) (waited bool, done func(), err error) {
	done = func() { <-s.loading }
	select {
	case s.loading <- struct{}{}:
		return false, done, nil
	default:
	}
	select {
	case s.loading <- struct{}{}:
		return true, done, nil
	case <-ctx.Done():
		return true, nil, ctx.Err()
	}
}
