package doctor

import (
	"errors"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/engines/tensorflow"
)

// checkEngines reports which compute engines this program has, and whether they load. A missing engine is not a fault,
// because only jobs that request it are refused. A GPU that is present but cannot run a kernel is a warning.
func (e *checker) checkEngines() {
	for _, d := range model.EngineDrivers() {
		check := "engine " + d.Name
		var in *tidemill.InputError
		var faults []error
		if d.Probe != nil {
			faults = d.Probe()
		}
		for _, err := range faults {
			if errors.As(err, &in) {
				e.addFinding(check, Warn, "%s", in.Remedy, in.What)
			}
		}
		switch {
		case len(faults) > 0 && len(faults) >= len(d.Devices): // add nothing, because every device has a warning already
		case d.Err != nil && d.Name == tensorflow.Name && tensorflow.Built && tensorflow.WantsGPU(): // checkTensorFlowGPUs reports the error
		case errors.As(d.Err, &in):
			e.addFinding(check, OK, "not available, and needed only by jobs that request it: %s", "", in.What)
		case d.Err != nil:
			e.addFinding(check, OK, "not available, and needed only by jobs that request it: %v", "", d.Err)
		case len(d.Devices) > 0:
			e.addFinding(check, OK, "%s; a test kernel ran on %d of %d; driver for CUDA %s, numerics %s", "",
				strings.Join(d.Devices, "; "), len(d.Devices)-len(faults), len(d.Devices), d.Version, strings.Join(d.Profiles, ", "))
		case d.Version != "":
			e.addFinding(check, OK, "version %s, numerics %s", "", d.Version, strings.Join(d.Profiles, ", "))
		default:
			e.addFinding(check, OK, "numerics %s", "", strings.Join(d.Profiles, ", "))
		}
	}
}
