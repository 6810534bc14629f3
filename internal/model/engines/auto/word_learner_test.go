package auto

import (
	"math"
	"testing"

	"github.com/tidemill/tidemill"
)

// reviewRows returns n rows with a text of up to 60 words. A few words, at any position, predict the label.
func reviewRows(n int, seed uint64) *rows {
	r := &rows{width: 2}
	at := seed
	uniform := func() float64 { at++; return float64(tidemill.Mix(at*golden)>>11) / (1 << 53) }
	for range n {
		var text []uint64
		known := map[uint64]bool{}
		score := 0.0
		for range 20 + int(40*uniform()) {
			w := uint64(500 * math.Pow(uniform(), 2)) // some words occur in most texts
			if known[w] {
				continue
			}
			known[w] = true
			text = append(text, tidemill.Mix(w*golden))
			if w > 20 && w%10 == 0 {
				score += float64(w%3) - 1
			}
		}
		label := float32(0)
		if uniform() < 1/(1+math.Exp(-1.5*score)) {
			label = 1
		}
		r.texts, r.labels, r.numbers = append(r.texts, text), append(r.labels, label), append(r.numbers, float32(uniform()), float32(uniform()))
	}
	return r
}

// The model uses all words of a text, not only the first ones.
func TestWords(t *testing.T) {
	for _, label := range []string{tidemill.Binary, tidemill.Regression} {
		t.Run(label, func(t *testing.T) {
			t.Parallel()
			r := reviewRows(6000, 3)
			if label == tidemill.Regression {
				r.amounts(1)
			}
			first := *r
			first.texts = nil
			for _, text := range r.texts {
				first.texts = append(first.texts, text[:min(len(text), firstWords)])
			}
			without, with := loss(t, tidemill.Former{}, label, &first, 1, 1, 3000), loss(t, tidemill.Former{}, label, r, 1, 1, 3000)
			t.Logf("loss %.4f, with the first words alone %.4f", with, without)
			if !(with < 0.9*without) {
				t.Errorf("loss %.4f, with the first words alone %.4f", with, without)
			}
			if four := loss(t, tidemill.Former{}, label, r, 1, 4, 3000); !(four < 1.1*with) {
				t.Errorf("loss %.4f where four learn at a time, %.4f where one does", four, with)
			}
		})
	}
}
