package node

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/worker"
)

// devices says whether this node's worker offers the GPUs that it has. When one has failed they are withdrawn, so that the
// trainer has gradients computed elsewhere, and offered again when they answer.
type devices struct {
	withdrawn atomic.Bool
	failed    chan struct{} // holds one
}

// How long a GPU that has failed is left alone: one that fails again within deviceTrial of being back, longer each time.
const (
	deviceRest     = 5 * time.Second
	deviceRestMost = 15 * time.Minute
	deviceTrial    = time.Minute
)

// profiles are the numeric profiles that this node offers now.
func (n *Node) profiles() []string {
	if !n.devices.withdrawn.Load() {
		return n.cfg.Profiles
	}
	return slices.DeleteFunc(slices.Clone(n.cfg.Profiles), onGPU)
}

// gpus returns how many GPUs the worker has. It opens no driver if the node offers none.
func (n *Node) gpus() int {
	if !slices.ContainsFunc(n.cfg.Profiles, onGPU) {
		return 0
	}
	return model.CountGPUs()
}

func onGPU(profile string) bool {
	return strings.HasPrefix(profile, tidemill.OnGPUs) && profile != tidemill.Holding
}

// deviceFailed is told of every batch that a GPU could not compute.
func (n *Node) deviceFailed(job string, err error) {
	n.log.Warn("a GPU has failed; gradients are computed elsewhere until it answers again", "job", job, "err", err)
	n.devices.withdrawn.Store(true)
	select {
	case n.devices.failed <- struct{}{}:
	default:
	}
}

// workerEvents are those of the configuration, and the node's own.
func (n *Node) workerEvents() worker.Events {
	e := n.cfg.Worker
	told := e.Device
	e.Device = func(job string, err error) {
		n.deviceFailed(job, err)
		if told != nil {
			told(job, err)
		}
	}
	return e
}

// watchDevices says in the session of member m what it offers, until ctx ends.
func (n *Node) watchDevices(ctx context.Context, s *lease.Session, m tidemill.Member) {
	tell := func() {
		if err := n.renewLease(s, m, false); err != nil {
			n.log.Warn("others do not know what this node computes on", "err", err)
		}
	}
	wait, back := deviceRest, time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.devices.failed:
		}
		tell()
		if time.Since(back) > deviceTrial {
			wait = deviceRest
		}
		for found := false; !found; wait = min(3*wait, deviceRestMost) {
			if retry.Sleep(ctx, wait); ctx.Err() != nil {
				return
			}
			found = model.FindGPUs()
		}
		back = time.Now()
		select {
		case <-n.devices.failed: // told while it was known already
		default:
		}
		n.devices.withdrawn.Store(false)
		tell()
		n.log.Info("GPUs answer again, and are offered")
	}
}
