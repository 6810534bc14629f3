package nats

import (
	"context"
	"sync/atomic"
)

// A sharedRead lets concurrent callers share a read from the server. Each caller still sees all that was written before
// its call, because it never relies on a read that was already under way.
type sharedRead struct {
	running   chan struct{} // lock that the reading caller holds; capacity 1
	begun     atomic.Uint64 // number of reads that have begun
	succeeded uint64        // guarded by running; number of the last read that succeeded
}

func newSharedRead() *sharedRead { return &sharedRead{running: make(chan struct{}, 1)} }

// do calls read, unless another caller's read has begun since do was called, and has succeeded.
func (s *sharedRead) do(ctx context.Context, read func(context.Context) error) error {
	earlier := s.begun.Load()
	return s.alone(ctx, func(ctx context.Context) error {
		if s.succeeded > earlier {
			return nil
		}
		number := s.begun.Add(1)
		if err := read(ctx); err != nil {
			return err
		}
		s.succeeded = number
		return nil
	})
}

// alone calls read while no other read is under way. No other caller relies on it.
func (s *sharedRead) alone(ctx context.Context, read func(context.Context) error) error {
	select {
	case s.running <- struct{}{}:
		defer func() { <-s.running }()
		return read(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}
