package optim

import "github.com/tidemill/tidemill"

// Frozen is a Rule that leaves the weights unchanged, for pretrained embeddings. It has no state.
type Frozen struct{}

var frozen = optimizerKind{name: tidemill.Frozen, scales: true, rule: func(*paramValidator) Rule { return Frozen{} }}

// StateLen implements Rule.
func (Frozen) StateLen(int) int { return 0 }

// Init implements Rule.
func (Frozen) Init(_, _ []float32) {}

// Apply implements Rule.
func (r Frozen) Apply(w, state, g []float32, _ float32) { checkLengths(r, w, state, g) }
