package node

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/pipe"
)

// topicsLackingRows holds the latest result of route.TopicsLackingRows. It is safe for concurrent use, and reading it never waits.
type topicsLackingRows struct {
	reasons atomic.Pointer[map[string]error]
}

// watch follows the pipes until ctx ends.
func (t *topicsLackingRows) watch(ctx context.Context, pipes *pipe.Pipes) error {
	return pipes.WatchStatuses(ctx, func(all []wire.PipeStatus) { t.reasons.Store(new(route.TopicsLackingRows(all))) })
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
