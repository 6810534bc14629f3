package optim

// Latest is a Rule that replaces a row with the last pushed values instead of optimizing it. It is for rows with a
// single writer, which knows their previous values. The state is one float that the parameter server uses as a flag;
// each push resets it to 0.
type Latest struct{}

// StateLen implements Rule.
func (Latest) StateLen(int) int { return 1 }

// Init implements Rule.
func (Latest) Init(state, _ []float32) { state[0] = 0 }

// Apply implements Rule.
func (r Latest) Apply(w, state, g []float32, _ float32) {
	checkLengths(r, w, state, g)
	copy(w, g)
	state[0] = 0
}
