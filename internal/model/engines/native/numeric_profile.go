package native

import (
	"runtime"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/model/engines/auto"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
	"github.com/tidemill/tidemill/internal/tasks/recommend/mixture"
)

// Profile returns this engine's numeric profile at an instruction level: native/GOARCH/Go version/level. Two processes
// with equal profiles compute equal bits. The way sums are split into blocks is fixed by the engine's version, and does
// not depend on the number of threads.
func Profile(level kernel.Level) string { return numericProfilePrefix() + level.String() }

func numericProfilePrefix() string {
	return Name + "/" + runtime.GOARCH + "/" + runtime.Version() + "/"
}

// Name is the engine's name in a spec, and the prefix of its numeric profiles.
const Name = "native"

// Driver returns this engine's driver. It compiles models at the instruction level of the requested profile.
func Driver() engine.Driver {
	return engine.Driver{
		Name: Name, Profiles: Profiles(),
		Compile: func(s *tidemill.Spec, shape engine.Shape, o engine.Options) (engine.Model, error) {
			level := kernel.Best()
			if o.Profile != "" {
				var err error
				if level, err = InstructionSetOfProfile(o.Profile); err != nil {
					return nil, err
				}
			}
			switch task.Of(s) {
			case task.Anomalies:
				return detector.Compile(s, shape, Profile(level))
			case task.Recommend:
				return mixture.Compile(s, Profile(level)), nil
			}
			if s.Architecture.Kind == tidemill.Auto {
				return auto.Compile(s, shape, level, Profile(level))
			}
			return Compile(s, shape, level, o.Cores)
		},
	}
}

// Profiles lists the profiles that this process can offer, the fastest first.
func Profiles() []string {
	levels := kernel.SupportedLevels()
	out := make([]string, len(levels))
	for i, l := range levels {
		out[len(levels)-1-i] = Profile(l)
	}
	return out
}

// InstructionSetOfProfile returns the instruction level of a profile. It returns tidemill.ErrInvalid if this process does not offer the
// profile.
func InstructionSetOfProfile(profile string) (kernel.Level, error) {
	if name, ok := strings.CutPrefix(profile, numericProfilePrefix()); ok {
		if l, ok := kernel.ParseLevel(name); ok && l <= kernel.Best() {
			return l, nil
		}
	}
	return 0, tidemill.Invalid("numeric profile %q is not available; this process offers %s", "train on a machine that offers this profile", profile, strings.Join(Profiles(), ", "))
}
