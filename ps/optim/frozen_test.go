package optim

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
)

func TestFrozenLeavesWeightsUnchanged(t *testing.T) {
	r, err := New(tidemill.OptimizerChoice{Kind: tidemill.Frozen})
	if err != nil {
		t.Fatal(err)
	}
	w, g := []float32{1, -2}, []float32{3, 4}
	ApplyRows(r, []*float32{&w[0]}, []*float32{&g[0]}, len(w), 1)
	if !slices.Equal(w, []float32{1, -2}) || r.StateLen(len(w)) != 0 {
		t.Errorf("the weights are %v, with %d values of state", w, r.StateLen(len(w)))
	}
	if !Scales(tidemill.Frozen) {
		t.Error("a frozen table must not change how the gradients of other tables are reduced")
	}
	if _, err := New(tidemill.OptimizerChoice{Kind: tidemill.Frozen, LR: 0.1}); err == nil {
		t.Error("a learning rate is accepted")
	}
}
