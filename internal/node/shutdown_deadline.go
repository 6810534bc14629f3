package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
)

// This file gives every shutdown a last deadline. Time is counted in ticks, so that a pause of the process does not count.

const (
	deadlineTick = 100 * time.Millisecond
	// shutdownWithin is the time that a shutdown may take after the drain and the grace period of serving.
	shutdownWithin = 30 * time.Second
	// hungWithin is the time that it may take once the embedded NATS server has hung.
	hungWithin = 2 * time.Second
)

// runWithShutdownDeadline calls run, and returns its result. The shutdown begins when ctx ends, or when run calls stopping with its
// cause. If it takes too long, runWithShutdownDeadline returns an error and abandons run.
func (n *Node) runWithShutdownDeadline(ctx context.Context, run func(stopping func(error)) error) error {
	done, stopping := make(chan error, 1), make(chan error, 1)
	go func() {
		done <- run(func(cause error) {
			select {
			case stopping <- cause:
			default:
			}
		})
	}()
	var cause error
	select {
	case err := <-done:
		return err
	case cause = <-stopping:
	case <-ctx.Done():
	}
	if errors.Is(cause, context.Canceled) {
		cause = nil
	}
	limit := n.cfg.DrainTimeout + n.cfg.ServeGrace + shutdownWithin
	tick := time.NewTicker(deadlineTick)
	defer tick.Stop()
	for left := limit; left > 0; left -= deadlineTick {
		select {
		case err := <-done:
			return err
		case <-tick.C:
		}
		if err := n.watchdog.Load().CheckDeadlocked(); err != nil {
			cause, left = cmp.Or(cause, err), min(left, hungWithin)
		}
	}
	return cmp.Or(cause, fmt.Errorf("the node did not shut down within %v, and exits; no acknowledged row is lost: %w", limit, tidemill.ErrUnavailable))
}
