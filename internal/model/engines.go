package model

import (
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/engine/cuda"
	"github.com/tidemill/tidemill/internal/engine/native"
	"github.com/tidemill/tidemill/internal/engine/tensorflow"
)

// drivers are the engines that a spec can name.
var drivers = map[string]func() engine.Driver{native.Name: native.Driver, tensorflow.Name: tensorflow.Driver}

// Engines lists what this program computes with, and of what cannot be used here the reason. A library that one has is
// opened by this.
func Engines() []engine.Driver {
	var all []engine.Driver
	for _, name := range engine.Names() {
		all = append(all, drivers[name]())
	}
	return append(all, cuda.Driver())
}

// Profiles lists the numeric profiles that this process can offer, GPUs' first and each engine's fastest first.
func Profiles() []string { return append(cuda.Driver().Profiles, EngineProfiles()...) }

// EngineProfiles lists those of them that are not of GPUs, whose driver is not opened.
func EngineProfiles() []string {
	var all []string
	for _, name := range engine.Names() {
		all = append(all, drivers[name]().Profiles...)
	}
	return all
}

// CountGPUs returns how many GPUs this machine has.
func CountGPUs() int { return len(cuda.Driver().Devices) }

// FindGPUs looks for GPUs anew where there were none or they failed, and reports whether there are some.
func FindGPUs() bool { return cuda.Again() }

// EngineOf names the engine that a spec asks for.
func EngineOf(s *tidemill.Spec) string {
	if a, ok := engine.AbilityOf(s.Engine); ok {
		return a.Name
	}
	return s.Engine
}

// Isolated reports whether the engine that a spec asks for runs code which may end its process:
// what must not end with it computes in a process of its own. It opens no library.
func Isolated(s *tidemill.Spec) bool {
	a, _ := engine.AbilityOf(s.Engine)
	return a.Isolated
}

// Driver returns the engine that a spec asks for. Where it cannot be used here, the error says
// why and how it could, and wraps tidemill.ErrInvalid.
func Driver(s *tidemill.Spec) (engine.Driver, error) {
	name := EngineOf(s)
	open, ok := drivers[name]
	if !ok {
		known := engine.Names()
		remedy := "use engine: " + known[0]
		if near := tidemill.Nearest(name, known); near != "" && slices.Contains(known, near) {
			remedy = "did you mean " + near + "?"
		}
		return engine.Driver{}, tidemill.Invalid("unknown engine %q", remedy, name)
	}
	d := open()
	return d, d.Err
}

// accelerated returns what computes the gradients of s in place of its engine, and whether something does. A profile says
// what a job is pinned to; without one GPUs are taken where they are there, or where the spec wants nothing else: then a
// Stepper says what is missing.
func accelerated(s *tidemill.Spec, o *engine.Options) (engine.Driver, bool) {
	may, must := engine.GPUs(s)
	pinned := strings.HasPrefix(o.Profile, tidemill.OnGPUs)
	if !o.Gradients || !may {
		if pinned {
			o.Profile = "" // it is for who computes the gradients
		}
		return engine.Driver{}, false
	}
	if o.Profile != "" && !pinned {
		return engine.Driver{}, false
	}
	d := cuda.Driver()
	return d, d.Err == nil || pinned || must
}
