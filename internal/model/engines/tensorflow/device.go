package tensorflow

import "github.com/tidemill/tidemill/internal/compute/engine"

// DeviceEnvironment is the environment variable that selects the engine's device, one of Devices. Empty means the CPU.
// Like the numeric profile, it applies to a process and its children.
const DeviceEnvironment = engine.DeviceEnvironment

// Values of DeviceEnvironment.
const (
	CPU  = "cpu"
	CUDA = "cuda"
)

// Devices lists the devices that the engine can compute on.
func Devices() []string { return []string{CPU, CUDA} }
