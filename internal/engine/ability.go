package engine

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// Ability is what an engine can do, whether it is here or not. Who checks, places and completes jobs asks it, and knows no
// engine by name.
type Ability struct {
	Name string // as a spec names it; the first one is that of specs that name none
	// Kinds are the architectures that it has; of one that no other has it is the default.
	Kinds []string
	// Precisions are those of its products.
	Precisions []string
	// Everywhere: every program has it, also one that says nothing of what it offers.
	Everywhere bool
	// Isolated: it runs code that may end its process. What must not end with it computes in a process of its own.
	Isolated bool
	// Accelerated lists the architectures whose gradients GPUs can compute in its place (tidemill.Spec.Device).
	Accelerated []string
	// Deltas: a batch may have a HuberDelta of its own.
	Deltas bool
	// Attention is true if it computes attended fields (Shape.Attended).
	Attention bool
}

var abilities = []Ability{
	{
		Name: "native", Everywhere: true, Deltas: true, Attention: true, Precisions: []string{tidemill.Float32, tidemill.BFloat16, tidemill.TF32},
		Kinds: append(slices.Clone(planned), tidemill.Auto), Accelerated: planned,
	},
	{
		Name: "tensorflow", Isolated: true, Precisions: []string{tidemill.Float32},
		Kinds: []string{tidemill.Linear, tidemill.Logistic, tidemill.Softmax, tidemill.FM, tidemill.MLP, tidemill.WideDeep, tidemill.DeepFM, tidemill.DCN, tidemill.Graph},
	},
}

// planned are the architectures that NewPlan lays out.
var planned = []string{tidemill.Linear, tidemill.Logistic, tidemill.Softmax, tidemill.FM, tidemill.MLP,
	tidemill.WideDeep, tidemill.DeepFM, tidemill.DLRM, tidemill.DCN}

// Names lists the engines that a spec may name.
func Names() []string {
	var names []string
	for _, a := range abilities {
		names = append(names, a.Name)
	}
	return names
}

// AbilityOf returns what an engine can do, that of specs that name none for "", and whether there is one of that name.
func AbilityOf(name string) (Ability, bool) {
	for _, a := range abilities {
		if a.Name == name || name == "" {
			return a, true
		}
	}
	return Ability{}, false
}

// For returns the name of the engine that computes an architecture where a spec names none: "" unless only others have it.
func For(kind string) string {
	if slices.Contains(abilities[0].Kinds, kind) {
		return ""
	}
	for _, a := range abilities {
		if slices.Contains(a.Kinds, kind) {
			return a.Name
		}
	}
	return ""
}
