package optim

import "github.com/tidemill/tidemill/internal/compute/kernel"

// Decaying shrinks the weights before each update of its Rule (Loshchilov and Hutter, Decoupled Weight Decay Regularization,
// ICLR 2019). A sparse row shrinks only when it is updated.
//
//	w ← w·(1 - scale·PerStep)
type Decaying struct {
	Rule
	PerStep float32 // the learning rate times the weight decay
}

// Apply implements Rule.
func (r Decaying) Apply(w, state, g []float32, scale float32) {
	kernel.Best().Scale(w, max(0, 1-float32(scale*r.PerStep)))
	r.Rule.Apply(w, state, g, scale)
}

// Rescaled multiplies the learning rate of its Rule by a factor.
type Rescaled struct {
	Rule
	Factor float32
}

// Apply implements Rule.
func (r Rescaled) Apply(w, state, g []float32, scale float32) {
	r.Rule.Apply(w, state, g, scale*r.Factor)
}
