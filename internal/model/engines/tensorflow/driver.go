//go:build tensorflow

package tensorflow

import (
	"os"
	"runtime"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/rules/numerics"
)

// Built reports whether this program includes the engine.
const Built = true

// Driver returns this engine's driver. The first call loads the library, and opens the GPU if DeviceEnvironment asks for one. If
// that fails, Err gives the reason and a remedy.
func Driver() engine.Driver {
	d := engine.Driver{Name: Name}
	lib, err := load()
	if err != nil {
		d.Err = err
		return d
	}
	training, err := trainingTarget(lib)
	if err != nil {
		d.Err = err
		return d
	}
	d.Version, d.Profiles = lib.version, []string{training.profile}
	d.Compile = func(s *tidemill.Spec, shape engine.Shape, o engine.Options) (engine.Model, error) {
		on := cpuTarget(lib)
		if o.Gradients {
			on = training
		} else if numerics.OnEngineGPU(o.Profile) {
			o.Profile = "" // a GPU profile applies only to computing gradients
		}
		if o.Profile != "" && o.Profile != on.profile {
			return nil, tidemill.Invalid("numeric profile %q is not available; the engine tensorflow offers %s on this machine", "train on a machine that offers this profile", o.Profile, on.profile)
		}
		on.threads = max(1, o.Threads)
		if s.Architecture.Kind == tidemill.Graph {
			return compileGraph(s, shape, o.Graph, lib.version, on)
		}
		return compile(s, shape, on)
	}
	return d
}

// cpuTarget returns the target of models that compute on the CPU. Its profile includes the instruction level, because the
// library selects code by CPU, and this package sums rows with its own kernels.
func cpuTarget(lib library) target {
	parts := []string{Name, runtime.GOARCH, runtime.Version(), kernel.Best().String(), lib.version}
	return target{device: CPU, profile: strings.Join(parts, "/")}
}

// trainingTarget returns the target on which this process computes gradients. All other models compute on the CPU, so that
// every node predicts alike.
func trainingTarget(lib library) (target, error) {
	switch device := os.Getenv(DeviceEnvironment); device {
	case "", CPU:
		return cpuTarget(lib), nil
	case CUDA:
		end, err := openGPU()
		return target{device: CUDA, profile: cpuTarget(lib).profile + end}, err
	default:
		return target{}, tidemill.Invalid("device %q", "use cpu or cuda", device)
	}
}
