package optim

import (
	"slices"
	"testing"
)

// A row holds exactly the last pushed values, however large or small they are.
func TestLatest(t *testing.T) {
	r := Latest{}
	w, state := []float32{1, 2, 1 << 24}, []float32{1}
	for _, g := range [][]float32{{0, 1 << 24, -5}, {3, 1<<24 - 1, 0}} {
		state[0] = 1
		r.Apply(w, state, g, 0.25)
		if !slices.Equal(w, g) || state[0] != 0 {
			t.Errorf("%v %v after %v", w, state, g)
		}
	}
}
