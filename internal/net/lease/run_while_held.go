package lease

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
)

// RunWhileHeld acquires the lease and calls work, whose context is cancelled when ctx ends or the lease is lost. The lease is
// held until work returns, even after ctx has ended, and is then released. Use RunWhileHeld instead of Run.
//
// Hold returns the result of work. If the lease is never acquired, RunWhileHeld returns nil if ctx ended, an error that wraps
// tidemill.ErrExists if another process held the lease for all of patience, or the error that prevented acquisition. A
// patience of 0 waits indefinitely.
func (s *Session) RunWhileHeld(ctx context.Context, patience time.Duration, work func(ctx context.Context) error) error {
	held, release := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan error, 1)
	go func() { done <- s.Run(held) }()
	defer func() {
		release()
		<-done
	}()
	var late <-chan time.Time
	if patience > 0 {
		timer := time.NewTimer(patience)
		defer timer.Stop()
		late = timer.C
	}
	select {
	case <-s.acquired:
	case err := <-done:
		done <- err // put the error back, because the deferred function also receives from this channel
		return err
	case <-late:
		return fmt.Errorf("lease %s is held by another process: %w", s.key, tidemill.ErrExists)
	case <-ctx.Done():
		return nil
	}
	working, stop := context.WithCancel(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-s.lost:
			stop()
		case <-working.Done():
		}
	}()
	err := work(working)
	stop()
	<-watched
	return err
}
