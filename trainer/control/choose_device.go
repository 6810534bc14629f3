package control

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// chooseDevice decides whether a job with device: auto may use GPUs, and adds a note about the choice. The job record
// stores the choice, so the model's bits depend neither on timing nor on the thresholds of a later release.
func (j *placedJob) chooseDevice(context.Context) error {
	s := j.doc.Spec
	s.CPUReason = ""
	if s.Device != tidemill.DeviceAuto {
		return nil
	}
	if why := engine.WhyUnsupportedOnGPU(s); why != "" {
		j.addUserNote("device: auto chose CPUs: " + why)
		return nil
	}
	plan, err := engine.NewPlan(s, j.shape)
	if err != nil {
		return err
	}
	if s.CPUReason = engine.WhyTooSmallForGPU(plan, &s.Train); s.CPUReason != "" {
		j.addUserNote("device: auto chose CPUs: " + s.CPUReason + "; device: cuda overrides this")
	} else {
		j.addUserNote("device: auto chose GPUs, because the model and its batches are large enough; without a GPU the job trains on CPUs")
	}
	return nil
}
