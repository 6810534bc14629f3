package engine

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// # Engine capabilities
//
// One list states what each engine supports. Placement, spec validation and defaults consult this list and never compare engine names.
//
// Rejected:
//   - Asking the engine. The trainer's binary would have to include every engine that its workers have.

// Capabilities describes the capabilities of an engine, whether or not this program includes it. Code that validates, places
// or completes jobs consults it instead of testing for engine names.
type Capabilities struct {
	Name string // engine name as written in a spec; the first entry of engineCapabilities is the default engine
	// Kinds lists the architectures that the engine supports. It is the default engine for any architecture that no
	// other engine supports.
	Kinds []string
	// Precisions lists the precisions that the engine supports for matrix products.
	Precisions []string
	// Everywhere is true if every build includes the engine, so that even a node that does not announce its engines has
	// it.
	Everywhere bool
	// Isolated is true if the engine runs code that may crash its process. A role that must survive such a crash runs
	// the engine in a separate process.
	Isolated bool
	// OwnThreads is true if the engine computes on threads of its own (Options.Threads), instead of borrowing idle cores.
	OwnThreads bool
	// OwnGPU is true if the engine computes gradients on a GPU by itself, on the nodes that DeviceEnvironment tells to.
	OwnGPU bool
	// Accelerated lists the architectures whose gradients a GPU can compute instead of this engine
	// (tidemill.Spec.Device).
	Accelerated []string
	// Deltas is true if the engine supports a per-batch Huber delta (Inputs.HuberDelta).
	Deltas bool
	// Attention is true if the engine supports attended fields (Shape.Attended).
	Attention bool
}

var engineCapabilities = []Capabilities{
	{
		Name: "native", Everywhere: true, Deltas: true, Attention: true, Precisions: []string{tidemill.Float32, tidemill.BFloat16, tidemill.TF32},
		Kinds: append(slices.Clone(planned), tidemill.Auto), Accelerated: planned,
	},
	{
		Name: "tensorflow", Isolated: true, OwnThreads: true, OwnGPU: true, Precisions: []string{tidemill.Float32},
		Kinds: []string{tidemill.Linear, tidemill.Logistic, tidemill.Softmax, tidemill.FM, tidemill.MLP, tidemill.WideDeep, tidemill.DeepFM, tidemill.DCN, tidemill.Graph},
	},
}

// planned lists the architectures that NewPlan supports.
var planned = []string{tidemill.Linear, tidemill.Logistic, tidemill.Softmax, tidemill.FM, tidemill.MLP,
	tidemill.WideDeep, tidemill.DeepFM, tidemill.DLRM, tidemill.DCN}

// AvailableNames lists the engines that a spec may name.
func AvailableNames() []string {
	var names []string
	for _, a := range engineCapabilities {
		names = append(names, a.Name)
	}
	return names
}

// CapabilitiesOf returns the capabilities of the named engine, and reports whether that engine exists. An empty name selects
// the default engine.
func CapabilitiesOf(name string) (Capabilities, bool) {
	for _, a := range engineCapabilities {
		if a.Name == name || name == "" {
			return a, true
		}
	}
	return Capabilities{}, false
}

// DefaultForArchitecture returns the engine to use for an architecture if the spec names no engine. It returns "" if the default engine
// supports the architecture, or if no engine does.
func DefaultForArchitecture(kind string) string {
	if slices.Contains(engineCapabilities[0].Kinds, kind) {
		return ""
	}
	for _, a := range engineCapabilities {
		if slices.Contains(a.Kinds, kind) {
			return a.Name
		}
	}
	return ""
}
