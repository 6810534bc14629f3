package node

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/worker/pipe"
)

// topicsLackingRows holds the latest result of route.TopicsLackingRows. It is safe for concurrent use, and reading it never waits.
type topicsLackingRows struct {
	reasons atomic.Pointer[map[string]error]
}

// watch follows the pipes until ctx ends. It starts again if the stream does not answer.
func (t *topicsLackingRows) watch(ctx context.Context, pipes *pipe.Pipes, log *slog.Logger) error {
	for more := true; more; more = retry.Sleep(ctx, time.Second) {
		err := pipes.WatchStatuses(ctx, func(all []wire.PipeStatus) { t.reasons.Store(new(route.TopicsLackingRows(all))) })
		if err != nil && ctx.Err() == nil {
			log.Warn("the status of pipes cannot be followed; retrying", "err", err)
		}
	}
	return nil
}

func (t *topicsLackingRows) load() map[string]error {
	if reasons := t.reasons.Load(); reasons != nil {
		return *reasons
	}
	return nil
}

// reason returns why a topic lacks rows, or nil.
func (t *topicsLackingRows) reason(topic string) error { return t.load()[topic] }

// key returns a text that changes when an outage begins or ends. Cached statuses of jobs are then out of date.
func (t *topicsLackingRows) key() string {
	return strings.Join(slices.Sorted(maps.Keys(t.load())), " ")
}
