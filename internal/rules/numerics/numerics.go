// Package numerics interprets the names of numeric profiles. A numeric profile identifies the hardware and software that
// determine floating-point results.
package numerics

import (
	"strings"

	"github.com/tidemill/tidemill"
)

// EngineGPUSuffix ends the profile of an engine that computes on a GPU with its own library, as TensorFlow does. The
// profiles of Tidemill's own GPU kernels begin with tidemill.OnGPUs instead.
const EngineGPUSuffix = "/" + tidemill.DeviceCUDA

// OnEngineGPU reports whether an engine computes on a GPU with its own library under the profile.
func OnEngineGPU(profile string) bool { return strings.HasSuffix(profile, EngineGPUSuffix) }

// OnGPU reports whether gradients are computed on a GPU under the profile, by any engine.
func OnGPU(profile string) bool {
	ownKernels := strings.HasPrefix(profile, tidemill.OnGPUs) && profile != tidemill.Holding
	return ownKernels || OnEngineGPU(profile)
}
