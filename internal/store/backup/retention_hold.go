package backup

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

const (
	// holdLasts is the time for which retention stays suspended after a backup process dies.
	holdLasts  = time.Minute
	renewEvery = 10 * time.Second
)

// retentionHold suspends retention for the partitions that a backup has not yet copied. It only avoids retries: the copy is
// checked whether or not the hold works.
type retentionHold struct {
	topics  *natsource.Stream
	id      string
	changed chan struct{}

	writing sync.Mutex // serializes writes of the hold record
	mu      sync.Mutex
	copied  []string // streams that are already copied; guarded by mu
}

// newRetentionHold returns the hold for backups to the given destination. All such backups share one key, so that keys do not
// accumulate in the bucket.
func newRetentionHold(topics *natsource.Stream, place string) *retentionHold {
	return &retentionHold{topics: topics, id: fmt.Sprintf("%016x", xxh3.HashString(place)), changed: make(chan struct{}, 1)}
}

// holdAllPartitions suspends retention for every partition.
func (h *retentionHold) holdAllPartitions(ctx context.Context) error {
	h.mu.Lock()
	h.copied = nil
	h.mu.Unlock()
	return h.write(ctx)
}

// markCopied notes that a partition's stream has been copied. Its hold is released asynchronously.
func (h *retentionHold) markCopied(stream string) {
	h.mu.Lock()
	h.copied = append(h.copied, stream)
	h.mu.Unlock()
	select {
	case h.changed <- struct{}{}:
	default:
	}
}

func (h *retentionHold) write(ctx context.Context) error {
	h.writing.Lock()
	defer h.writing.Unlock()
	h.mu.Lock()
	copied := h.copied // safe to read without the lock, because existing elements never change
	h.mu.Unlock()
	return h.topics.SuspendRetention(ctx, h.id, holdLasts, copied)
}

// renew keeps the hold alive until release is called.
func (h *retentionHold) renew(ctx context.Context) (release func()) {
	renewing, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(renewEvery)
		defer tick.Stop()
		for {
			select {
			case <-renewing.Done():
				return
			case <-tick.C:
			case <-h.changed:
			}
			_ = h.write(renewing) // the next tick tries again
		}
	})
	return func() {
		stop()
		wg.Wait()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		_ = h.topics.ResumeRetention(ctx, h.id) // if the release fails, the hold expires by itself
	}
}
