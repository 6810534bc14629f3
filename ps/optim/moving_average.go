package optim

// Moving is a Rule for moving statistics. The pushed value g is a batch's contribution, not a gradient: v becomes
// Momentum·v + g. The result depends neither on the learning rate nor on the value that v had when g was computed.
// Moving replaces the update of the embedded Rule and leaves that rule's state unchanged.
type Moving struct {
	Rule
	Momentum float32
}

// Apply implements Rule.
func (r Moving) Apply(w, _, g []float32, _ float32) {
	for i, v := range w {
		w[i] = float32(r.Momentum*v) + g[i]
	}
}
