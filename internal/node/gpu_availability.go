package node

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/worker"
)

// gpuAvailability tracks whether this node's worker offers its GPUs. After a GPU fails they are withdrawn, so that the trainer
// assigns the work elsewhere. They are offered again once they respond.
type gpuAvailability struct {
	withdrawn atomic.Bool
	failed    chan struct{} // signals a GPU failure; has a buffer of one
	// late holds the profiles of GPUs that became ready after the start. It is nil if there are none.
	late atomic.Pointer[[]string]
}

// Back-off before a failed GPU is tried again. It keeps growing if the GPU fails again within deviceTrial of its
// return.
const (
	deviceRest     = 5 * time.Second
	deviceRestMost = 15 * time.Minute
	deviceTrial    = time.Minute
)

// numericProfiles returns the numeric profiles that this node currently offers.
func (n *Node) numericProfiles() []string {
	if n.devices.withdrawn.Load() {
		return slices.DeleteFunc(slices.Clone(n.cfg.Profiles), isGPUProfile)
	}
	if late := n.devices.late.Load(); late != nil {
		return slices.Concat(*late, n.cfg.Profiles)
	}
	return n.cfg.Profiles
}

// gpuCount returns how many GPUs the worker has. It opens no driver if the node offers none.
func (n *Node) gpuCount() int {
	if !slices.ContainsFunc(n.cfg.Profiles, isGPUProfile) && n.devices.late.Load() == nil {
		return 0
	}
	return model.CountGPUs()
}

func isGPUProfile(profile string) bool {
	return strings.HasPrefix(profile, tidemill.OnGPUs) && profile != tidemill.Holding
}

// handleGPUFailure is called for every batch that a GPU could not compute.
func (n *Node) handleGPUFailure(job string, err error) {
	n.log.Warn("a GPU has failed; gradients are computed elsewhere until it answers again", "job", job, "err", err)
	n.devices.withdrawn.Store(true)
	select {
	case n.devices.failed <- struct{}{}:
	default:
	}
}

// workerCallbacksWithGPUFailure returns the configured worker callbacks, extended by the node's handling of GPU failures.
func (n *Node) workerCallbacksWithGPUFailure() worker.Events {
	e := n.cfg.Worker
	configured := e.Device
	e.Device = func(job string, err error) {
		n.handleGPUFailure(job, err)
		if configured != nil {
			configured(job, err)
		}
	}
	return e
}

// publishGPUProfileChanges keeps the offered profiles in member m's session lease up to date as GPUs fail and recover, until ctx
// ends.
func (n *Node) publishGPUProfileChanges(ctx context.Context, s *lease.Session, m tidemill.Member) {
	publish := func() {
		if err := n.updateSessionLease(s, m, false); err != nil {
			n.log.Warn("could not publish the devices that this node offers", "err", err)
		}
	}
	wait, back := deviceRest, time.Time{}
	if err := n.cfg.gpusNotReady; err != nil && n.devices.late.Load() == nil {
		n.log.Warn("no GPU is ready; the node offers its GPUs once they answer", "err", err)
		n.devices.withdrawn.Store(true)
	}
	for {
		if !n.devices.withdrawn.Load() { // the GPUs may have been withdrawn before the node took the lease
			select {
			case <-ctx.Done():
				return
			case <-n.devices.failed:
			}
		}
		publish()
		if time.Since(back) > deviceTrial {
			wait = deviceRest
		}
		for found := false; !found; wait = min(3*wait, deviceRestMost) {
			retry.Sleep(ctx, wait)
			if ctx.Err() != nil {
				return
			}
			found = model.RetryGPUDiscovery()
		}
		back = time.Now()
		if n.cfg.gpusNotReady != nil {
			n.devices.late.Store(new(slices.DeleteFunc(model.Profiles(), func(p string) bool { return !isGPUProfile(p) })))
		}
		select {
		case <-n.devices.failed: // discard a failure that was reported while the GPUs were already withdrawn
		default:
		}
		n.devices.withdrawn.Store(false)
		publish()
		n.log.Info("GPUs answer again, and are offered")
	}
}
