//go:build !tensorflow

package tensorflow

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// Built reports whether this program includes the engine.
const Built = false

// Driver returns a driver whose Err explains that this program was built without TensorFlow, and how to build it with
// TensorFlow.
func Driver() engine.Driver {
	return engine.Driver{
		Name: Name,
		Err:  tidemill.Invalid("this program was built without the engine tensorflow", "build one with `make tensorflow`, or install it with `TIDEMILL_PROGRAM=tensorflow pip install './python[keras]'` (or [torch]), or use engine: native"),
	}
}

// CheckGPUs reports that this program lacks the engine.
func CheckGPUs() GPUReport { return GPUReport{Err: Driver().Err} }
