package refusals

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/tidemill/tidemill/internal/system/retry"
)

const (
	writeInterval = 250 * time.Millisecond // least time between two writes of a Recorder
	// WriteTimeout is the time limit of one write to a Store.
	WriteTimeout = 2 * time.Second
)

// A Recorder collects counts and writes them to a Store, so that no append waits for that write. Counts wait in memory
// while the stream is down. It is safe for concurrent use.
type Recorder struct {
	wake chan struct{}

	mu      sync.Mutex
	pending []Count // guarded by mu
}

// NewRecorder returns a Recorder without counts.
func NewRecorder() *Recorder { return &Recorder{wake: make(chan struct{}, 1)} }

// Add queues counts for Run. It does not block.
func (r *Recorder) Add(counts ...Count) {
	r.mu.Lock()
	r.pending = Add(r.pending, counts...)
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Run writes the queued counts to store until ctx ends. It makes a last attempt before it returns.
func (r *Recorder) Run(ctx context.Context, store Store, log *slog.Logger) {
	for last := false; !last; {
		select {
		case <-r.wake:
		case <-ctx.Done():
			last = true
		}
		if err := r.write(context.WithoutCancel(ctx), store); err != nil {
			log.Debug("the counts of refused appends were not stored yet", "err", err)
		}
		retry.Sleep(ctx, writeInterval)
	}
}

// write stores the queued counts. After an error they are queued again.
func (r *Recorder) write(ctx context.Context, store Store) error {
	r.mu.Lock()
	counts := r.pending
	r.pending = nil
	r.mu.Unlock()
	if len(counts) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, WriteTimeout)
	defer cancel()
	err := store.AddRefusals(ctx, counts)
	if err != nil {
		r.Add(counts...)
	}
	return err
}
