package spec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// checkEngine checks the spec's engine and device. Whether they are available is checked by the node that runs the job.
func (c *checker) checkEngine() {
	s := c.s
	a, known := engine.CapabilitiesOf(s.Engine)
	switch {
	case known:
	case s.Engine == tidemill.DeviceCUDA:
		c.addProblem("engine", "write device: cuda instead", "cuda is a device, not an engine")
	default:
		c.addProblem("engine", suggestValidName(s.Engine, engine.AvailableNames()), "unknown engine %q", s.Engine)
	}
	if i := feature.FirstAttentionFeature(s); i >= 0 && known && !a.Attention {
		c.addProblem(fmt.Sprintf("features[%d].multi_hot.attend", i), "use engine: native, or leave attend out", "engine %s does not compute attention", a.Name)
	}
	number, numbered := strings.CutPrefix(s.Device, tidemill.DeviceCUDA+":")
	if numbered {
		if n, err := strconv.Atoi(number); err != nil || n < 0 || n > 255 || strconv.Itoa(n) != number {
			c.addProblem("device", "write cuda:0 for the first GPU", "device %q is not a valid GPU name", s.Device)
		}
	} else if s.Device != "" && !slices.Contains(engine.Devices, s.Device) {
		remedy := suggestValidName(s.Device, engine.Devices)
		if strings.HasPrefix(strings.ToLower(s.Device), "gpu") { // for "gpu", the closest valid spelling would be "cpu", which is bad advice
			remedy = "write device: " + tidemill.DeviceCUDA
		}
		c.addProblem("device", remedy, "unknown device %q", s.Device)
		return
	}
	why := engine.WhyUnsupportedOnGPU(s)
	if !known || s.Device == "" || s.Device == tidemill.DeviceCPU || why == "" {
		return
	}
	switch {
	case len(a.Accelerated) == 0:
		c.addProblem("device", "leave it out, and start the workers with --device cuda", "the engine %s uses the device that its worker was started with", a.Name)
	case s.Device != tidemill.DeviceAuto && s.Architecture.Kind != "":
		c.addProblem("device", "leave it out, or write device: auto", "the job cannot train on a GPU: %s", why)
	}
}
