package relay

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
)

// followCheck is how often Follow checks that the job still trains, and that the deltas it has sent are still current.
const followCheck = time.Second

// wakeWaiters wakes Wanted and Follow. The caller holds mu.
func (r *Relay) wakeWaiters() {
	close(r.wakeup)
	r.wakeup = make(chan struct{})
}

// hasDeltaReceiver reports whether deltas have a receiver. The caller holds r.mu.
func (r *Relay) hasDeltaReceiver() bool { return r.followers > 0 || r.judging.Wanted }

// WaitForDeltaReceiver waits until deltas have a receiver, or ctx ends.
func (r *Relay) WaitForDeltaReceiver(ctx context.Context) error {
	for {
		r.mu.Lock()
		wanted, news := r.hasDeltaReceiver(), r.wakeup
		r.mu.Unlock()
		if wanted {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Follow calls f with each delta that may serve, until ctx ends, or f or the callback trained returns an error. The
// first delta merges all buffered ones. Follow returns tidemill.ErrConflict once the relay has discarded the deltas
// sent to f, because a new follower could then not reach the same state.
func (r *Relay) Follow(ctx context.Context, trained func() error, f func(*delta.Delta) error) error {
	r.mu.Lock()
	r.followers++
	r.wakeWaiters()
	r.mu.Unlock()
	defer r.removeFollower()
	check := time.NewTicker(followCheck)
	defer check.Stop()
	for sent := int64(0); ; {
		r.forwardWithheldDeltas(ctx)
		r.mu.Lock()
		next, err := r.mergedDeltasSince(sent)
		passed, news := r.passed, r.wakeup
		r.mu.Unlock()
		if err != nil {
			return err
		}
		if next != nil {
			if err := f(next); err != nil {
				return err
			}
			sent = passed
			continue
		}
		select {
		case <-news:
		case <-check.C:
			if err := trained(); err != nil {
				return err
			}
			if sent > 0 && r.hasNoServableDelta() {
				return fmt.Errorf("the deltas of model %s were discarded: %w", r.cfg.Model, tidemill.ErrConflict)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// hasNoServableDelta reports whether no buffered delta may serve.
func (r *Relay) hasNoServableDelta() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.pieces) == 0 || r.pieces[0].last > r.passed
}

// removeFollower removes a follower.
func (r *Relay) removeFollower() {
	r.mu.Lock()
	r.followers--
	r.mu.Unlock()
	r.dropLiveModelsIfNoReceiver()
}

// mergedDeltasSince merges the deltas that may serve and are newer than the given delta number. It returns nil if there are none.
// The caller holds r.mu.
func (r *Relay) mergedDeltasSince(sent int64) (*delta.Delta, error) {
	var all []*delta.Delta
	for _, p := range r.pieces {
		if p.last > sent && p.last <= r.passed {
			all = append(all, p.Delta)
		}
	}
	if all == nil {
		return nil, nil
	}
	out, err := all[0].Then(all[1:]...)
	if err != nil {
		return nil, err
	}
	out.Expected = r.expected
	return out, nil
}
