package jobs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// describeGradientDevice describes whether a job's gradients are computed on CPUs or GPUs. It returns "" if the spec names no
// device.
func (svc *Service) describeGradientDevice(ctx context.Context, a *tidemill.Assignment) string {
	gpus, only := engine.GPUs(&a.Spec)
	switch {
	case a.Spec.Device == "":
		return ""
	case a.Spec.Device == tidemill.DeviceCPU:
		return "on processors"
	case !gpus:
		return "on processors: " + cmp.Or(engine.WhyUnsupportedOnGPU(&a.Spec), a.Spec.CPUReason)
	}
	pinned := strings.HasPrefix(a.Profile, tidemill.OnGPUs)
	over := tidemill.JobOver(a.State)
	if over {
		if pinned {
			return "on GPUs, " + a.Profile
		}
		return ""
	}
	offers := map[string][]string{}
	if members, err := svc.Members(ctx); err == nil {
		for _, m := range members {
			offers[m.ID] = m.Profiles
		}
	}
	offering := func(member string) bool {
		return slices.ContainsFunc(offers[member], func(p string) bool {
			return strings.HasPrefix(p, tidemill.OnGPUs) && p != tidemill.Holding && (!pinned || p == a.Profile)
		})
	}
	some := false
	for id := range offers {
		some = some || offering(id)
	}
	at, on := 0, 0
	for _, o := range a.Partitions {
		if o.Member != "" {
			at++
			if offering(o.Member) {
				on++
			}
		}
	}
	switch {
	case !some && (only || pinned):
		return "wait for a worker with a GPU; run `tidemill doctor` on a machine to see what it lacks"
	case pinned:
		return "on GPUs, " + a.Profile
	case a.Profile != "":
		return "on processors, with the profile that most workers support: " + a.Profile
	case on == 0:
		return "on processors: no worker has a GPU to use"
	case on < at:
		return fmt.Sprintf("on GPUs for %d of %d partitions", on, at)
	}
	return "on GPUs"
}
