package model

import (
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/engines/cuda"
	"github.com/tidemill/tidemill/internal/model/engines/native"
	"github.com/tidemill/tidemill/internal/model/engines/tensorflow"
)

// drivers are the engines that a spec can name.
var drivers = map[string]func() engine.Driver{native.Name: native.Driver, tensorflow.Name: tensorflow.Driver}

// EngineDrivers returns the drivers of all engines, including unavailable ones, whose Err gives the reason. It loads the
// engines' libraries.
func EngineDrivers() []engine.Driver {
	var all []engine.Driver
	for _, name := range engine.AvailableNames() {
		all = append(all, drivers[name]())
	}
	return append(all, cuda.Driver())
}

// Profiles lists the numeric profiles that this process can offer. GPU profiles come first, and each engine's profiles
// are ordered fastest first.
func Profiles() []string { return append(cuda.Driver().Profiles, CPUNumericProfiles()...) }

// CPUNumericProfiles lists the numeric profiles that this process can offer without a GPU. It does not load the GPU driver.
func CPUNumericProfiles() []string {
	var all []string
	for _, name := range engine.AvailableNames() {
		all = append(all, drivers[name]().Profiles...)
	}
	return all
}

// WhyGPUsAreNotReady returns the reason why an installed driver offers no GPU yet, or nil.
func WhyGPUsAreNotReady() error { return cuda.NotReady() }

// CountGPUs returns how many GPUs this machine has.
func CountGPUs() int { return len(cuda.Driver().Devices) }

// RetryGPUDiscovery searches for GPUs again if none were found or they failed, and reports whether any are available.
func RetryGPUDiscovery() bool { return cuda.Again() }

// EngineOf returns the name of the engine that a spec uses.
func EngineOf(s *tidemill.Spec) string {
	if a, ok := engine.CapabilitiesOf(s.Engine); ok {
		return a.Name
	}
	return s.Engine
}

// NeedsChildProcess reports whether the spec's engine runs code that may crash its process. A role that must survive such a
// crash runs the engine in a separate process. Isolated loads no library.
func NeedsChildProcess(s *tidemill.Spec) bool {
	a, _ := engine.CapabilitiesOf(s.Engine)
	return a.Isolated
}

// Driver returns the driver of the spec's engine. If the engine is unavailable here, the error gives the reason and a
// remedy, and wraps tidemill.ErrInvalid.
func Driver(s *tidemill.Spec) (engine.Driver, error) {
	name := EngineOf(s)
	open, ok := drivers[name]
	if !ok {
		known := engine.AvailableNames()
		remedy := "use engine: " + known[0]
		if near := tidemill.Nearest(name, known); near != "" && slices.Contains(known, near) {
			remedy = "did you mean " + near + "?"
		}
		return engine.Driver{}, tidemill.Invalid("unknown engine %q", remedy, name)
	}
	d := open()
	return d, d.Err
}

// gpuDriverFor returns the GPU driver, and reports whether it computes the gradients of s instead of the spec's engine.
// A profile in o pins the job to GPUs or CPUs. Without a profile, GPUs are used if they are available or if the spec
// requires them. If they are required but missing, the Stepper returns the error.
func gpuDriverFor(s *tidemill.Spec, o *engine.Options) (engine.Driver, bool) {
	may, must := engine.GPUs(s)
	pinned := strings.HasPrefix(o.Profile, tidemill.OnGPUs)
	if !o.Gradients || !may {
		if pinned {
			o.Profile = "" // a GPU profile applies only to computing gradients
		}
		return engine.Driver{}, false
	}
	if o.Profile != "" && !pinned {
		return engine.Driver{}, false
	}
	d := cuda.Driver()
	return d, d.Err == nil || pinned || must
}
