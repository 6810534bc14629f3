package doctor

import (
	"context"
	"time"

	"github.com/tidemill/tidemill/internal/cli/topicctl"
	"github.com/tidemill/tidemill/internal/stream/refusals"
)

// refusalAge is how long after its last append a count of refusals is reported.
const refusalAge = 24 * time.Hour

// checkRefusedAppends reports the recent refusals of appends, through whichever node they came.
func (e *checker) checkRefusedAppends(ctx context.Context) {
	if !e.running && e.cfg.RPC == "" || e.cfg.Refusals == nil {
		return
	}
	counts, err := withTimeout(ctx, e.cfg.Refusals)
	if err != nil {
		e.addFinding("appends", OK, "their counts could not be read: %v", "", err)
		return
	}
	for _, c := range counts {
		if e.cfg.Now().Sub(c.Last) > refusalAge {
			continue
		}
		check, status := "topic "+c.Topic, Warn
		if c.Topic == "" {
			check = "appends"
		}
		if c.Cause == refusals.LeftOut { // many senders have such a field in every event
			status = OK
		}
		e.addFinding(check, status, "%s", c.Remedy(), topicctl.DescribeRefusal(c))
	}
}
