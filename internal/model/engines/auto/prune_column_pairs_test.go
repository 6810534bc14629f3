package auto

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
)

// Only one of six pairs predicts the label. Pruning keeps that pair and drops the others, and the model stays as good
// and continues to learn.
func TestPairsThatDoNotHelpAreDropped(t *testing.T) {
	r := &rows{fields: 4}
	for i := range uint64(5000) {
		for f := range uint64(r.fields) {
			r.ids = append(r.ids, tidemill.Mix((4*i+f+1)*golden)%12)
		}
		cell := r.ids[4*i]*12 + r.ids[4*i+1]
		r.labels = append(r.labels, float32(noise(int(cell)+1e6, nil)+noise(int(i), nil)))
	}
	g := newRigBy(t, tidemill.Former{}, tidemill.Regression, r, 1, 1)
	g.train(t, r, 0, 4000, false)
	before := g.served(t, r, 4500)
	l := g.learned.(*learnedState)
	l.rows, l.total = pruneAt-1, pruneAt-1
	g.train(t, r, 4000, 4500, false)
	if left := slices.DeleteFunc(slices.Clone(l.pairs[:l.chosen]), isPairPruned); !slices.Equal(left, [][2]int32{{0, 1}}) {
		t.Errorf("the pairs %v are left", left)
	}
	if after := g.served(t, r, 4500); !(after < 1.01*before) {
		t.Errorf("loss %.5f, and %.5f with all pairs", after, before)
	}
}
