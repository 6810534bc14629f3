package tensorflow

import (
	"os"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// DeviceEnvironment is the environment variable that selects the device for gradients, one of Devices. Empty means the CPU.
const DeviceEnvironment = engine.DeviceEnvironment

// Values of DeviceEnvironment.
const (
	CPU  = "cpu"
	CUDA = "cuda"
)

// Devices lists the devices that the engine can compute on.
func Devices() []string { return []string{CPU, CUDA} }

// WantsGPU reports whether DeviceEnvironment asks for a GPU.
func WantsGPU() bool { return os.Getenv(DeviceEnvironment) == CUDA }

// A GPUReport says whether TensorFlow can train on this machine's GPUs.
type GPUReport struct {
	Names []string // name of each GPU of NVIDIA's driver; the engine uses the first
	Err   error    // why TensorFlow cannot use that GPU, with a remedy; nil if it can
	// Compiler is set if TensorFlow can use the GPU, but cannot compile ops for it, which most graphs need. It has a remedy.
	Compiler error
}
