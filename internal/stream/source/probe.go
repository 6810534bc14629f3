package source

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// A reader of Kafka waits for its brokers without limit, so to its caller an outage looks like a quiet topic. A caller that must
// tell them apart calls Probe every ProbeEvery.
const (
	ProbeEvery = 2 * time.Second
	// outageAfter is how long a topic must be unreadable to count as an outage. The election of a partition's leader takes less.
	outageAfter = 6 * time.Second
)

// Probe calls describe, such as a Topic's Info, until that shows a topic that can be read. If it does not within outageAfter, the
// error is tidemill.ErrUnavailable, and gives the reason.
func Probe(ctx context.Context, describe func(context.Context) (Info, error)) (Info, error) {
	limited, cancel := context.WithTimeout(ctx, outageAfter)
	defer cancel()
	reason := fmt.Sprint("the brokers have not answered for ", outageAfter)
	for wait := (retry.Backoff{First: 100 * time.Millisecond, Most: time.Second}); ; {
		info, err := describe(limited)
		if err = cmp.Or(err, info.ReadFailure); err == nil {
			return info, nil
		}
		if limited.Err() == nil {
			reason = err.Error()
		}
		if !wait.Wait(limited) {
			return Info{}, cmp.Or(ctx.Err(), fmt.Errorf("%s: %w", reason, tidemill.ErrUnavailable))
		}
	}
}
