package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/rules/numerics"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// describeGradientDevice describes whether a job's gradients are computed on CPUs or GPUs. It returns "" if the spec names no
// device, and its engine chooses none either. newest is the job's newest snapshot, or nil.
func (svc *Service) describeGradientDevice(ctx context.Context, a *tidemill.Assignment, newest *wire.SnapshotSummary) string {
	able, _ := engine.CapabilitiesOf(a.Spec.Engine)
	gpus, _ := engine.GPUs(&a.Spec)
	switch {
	case able.OwnGPU: // the worker chooses the device, and not the spec
	case a.Spec.Device == "":
		return ""
	case a.Spec.Device == tidemill.DeviceCPU:
		return "on processors"
	case !gpus:
		return "on processors: " + cmp.Or(engine.WhyUnsupportedOnGPU(&a.Spec), a.Spec.CPUReason)
	}
	if tidemill.JobOver(a.State) {
		switch profile := cmp.Or(a.Profile, cmp.Or(newest, &wire.SnapshotSummary{}).Profile); {
		case numerics.OnGPU(profile):
			return "on GPUs, " + profile
		case able.OwnGPU && profile != "":
			return "on processors"
		}
		return ""
	}
	gpuProfiles := map[string][]string{}
	members, _ := svc.Members(ctx) // the job's problems report an error
	for _, m := range members {
		for _, p := range m.Profiles {
			if slices.Contains(m.Roles, "worker") && numerics.OnGPU(p) && numerics.OnEngineGPU(p) == able.OwnGPU {
				gpuProfiles[m.ID] = append(gpuProfiles[m.ID], p)
			}
		}
	}
	return describeRunningDevice(a, gpuProfiles, able.OwnGPU)
}

// describeRunningDevice describes the device of a running job that may use GPUs. gpuProfiles lists the GPU profiles that suit the
// job, for each worker that has any. ownGPU is true if such workers offer the job no CPU.
func describeRunningDevice(a *tidemill.Assignment, gpuProfiles map[string][]string, ownGPU bool) string {
	_, only := engine.GPUs(&a.Spec)
	pinned := numerics.OnGPU(a.Profile)
	var offering []string
	for id, profiles := range gpuProfiles {
		if !pinned || slices.Contains(profiles, a.Profile) {
			offering = append(offering, id)
		}
	}
	slices.Sort(offering)
	at, on := 0, 0
	for _, o := range a.Partitions {
		if o.Member != "" {
			at++
			if slices.Contains(offering, o.Member) {
				on++
			}
		}
	}
	switch {
	case len(offering) == 0 && (only || pinned):
		return "wait for a worker with a GPU; run `tidemill doctor` on a machine to see what it lacks"
	case pinned:
		return "on GPUs, " + a.Profile
	case ownGPU && len(offering) == 0:
		return "on processors"
	case ownGPU && a.Profile != "":
		return "on processors, so the GPUs of " + strings.Join(offering, ", ") + " are idle; to use them, take the role worker from the other nodes"
	case a.Profile != "":
		return "on processors, with the profile that most workers support: " + a.Profile
	case on == 0:
		return "on processors: no worker has a GPU to use"
	case on < at:
		return fmt.Sprintf("on GPUs for %d of %d partitions", on, at)
	}
	return "on GPUs"
}
