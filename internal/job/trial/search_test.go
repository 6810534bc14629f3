package trial

import (
	"context"
	"math"
	"math/rand/v2"
	"testing"
)

const testRows = 4000

// world has a label that is the sum of effects of some columns, and noise.
type world struct {
	columns map[string][]float64
	effects map[string]func(x float64) float64
	labels  []float64
	trained map[string]int // number of stages that were run, by the choice's column
}

func newWorld(seed uint64, effects map[string]func(float64) float64) *world {
	r := rand.New(rand.NewPCG(seed, 1))
	w := &world{columns: map[string][]float64{}, effects: effects, labels: make([]float64, testRows), trained: map[string]int{}}
	for _, name := range []string{"noise", "linear", "tail", "ragged"} {
		for i := range testRows {
			x := r.NormFloat64()
			w.columns[name] = append(w.columns[name], x)
			w.labels[i] += r.NormFloat64()/2 + w.effect(name, x)
		}
	}
	return w
}

func (w *world) effect(name string, x float64) float64 {
	if f := w.effects[name]; f != nil {
		return f(x)
	}
	return 0
}

// model knows the effect of one column, or of none if the name is empty.
func (w *world) model(name string) Model {
	score := func(context.Context) (*Scores, error) {
		s := &Scores{Targets: make([][]float32, 1), Predictions: make([][]float32, 1)}
		for i, y := range w.labels {
			p := 0.0
			if name != "" {
				p = w.effect(name, w.columns[name][i])
			}
			s.Losses, s.Targets[0], s.Predictions[0] = append(s.Losses, (y-p)*(y-p)), append(s.Targets[0], float32(y)), append(s.Predictions[0], float32(p))
		}
		if name != "" {
			w.trained[name]++
		}
		return s, nil
	}
	return Model{
		Stages: []func(context.Context) (*Scores, error){score, score},
		Numbers: func(context.Context) (map[string][]float64, error) {
			return map[string][]float64{name: w.columns[name]}, nil
		},
	}
}

// The screen passes each shape of an effect, and spares the training for noise.
func TestSearchTrainsOnlyWhatMayHelp(t *testing.T) {
	for name, effect := range map[string]func(float64) float64{
		"linear": func(x float64) float64 { return x / 3 },
		"tail":   func(x float64) float64 { return 3 * math.Floor(min(1, max(0, x/2.3))) },
		"ragged": func(x float64) float64 { return math.Sin(20 * x) },
	} {
		w := newWorld(1, map[string]func(float64) float64{name: effect})
		s := NewSearch("", Speculative, w.model)
		for _, choice := range []string{"noise", name} {
			if err := s.Try(t.Context(), choice); err != nil {
				t.Fatal(err)
			}
		}
		if s.Best() != name || s.Gain() < 0.03 || w.trained["noise"] != 0 || w.trained[name] != 2 {
			t.Errorf("%s: the choice is %q with a gain of %.3f, after the trainings %v", name, s.Best(), s.Gain(), w.trained)
		}
	}
}

// halves returns scores whose older and newer half have the given mean losses.
func halves(r *rand.Rand, older, newer float64) *Scores {
	s := new(Scores)
	for i := range testRows {
		s.Losses = append(s.Losses, r.ExpFloat64()*[]float64{older, newer}[2*i/testRows])
	}
	return s
}

func TestSignificance(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	// A small harm to a period with a large loss does not hide a large gain on the newest rows.
	if g := Compare(halves(r, 8, 1), halves(r, 9, 0.4)); !g.IsSignificant(Speculative) || math.Abs(g.Share-0.24) > 0.05 || math.Abs(g.Recent-0.6) > 0.05 {
		t.Errorf("a gain on the newest rows gives %+v", g)
	}
	if g := Compare(halves(r, 1, 1), halves(r, 0.3, 1.2)); g.IsSignificant(Speculative) {
		t.Errorf("a gain that has ended is significant: %+v", g)
	}
	if !(Gain{Share: 0.4, Sure: 1.5, Recent: 0.4}).IsSignificant(Speculative) || (Gain{Share: 0.2, Sure: 1.5, Recent: 0.2}).IsSignificant(Speculative) {
		t.Error("only a huge gain needs less than two standard errors")
	}
	const runs = 400
	var taken [len(bars)]int
	for range runs {
		g := Compare(halves(r, 1, 1), halves(r, 1, 1))
		for p := range taken {
			if g.IsSignificant(Prior(p)) {
				taken[p]++
			}
		}
	}
	if taken[Speculative] > runs/20 || taken[Speculative] > taken[Plausible] || taken[Plausible] > taken[Supported] {
		t.Errorf("of %d equal models, the priors take %v", runs, taken)
	}
	if g := Compare(&Scores{}, &Scores{}); g != (Gain{}) {
		t.Errorf("no rows give %+v", g)
	}
}

// Earlier labels have a low bar only for a large gain.
func TestUnderstatedGains(t *testing.T) {
	for g, want := range map[Gain]bool{
		{Share: 0.02, Sure: 2.5, Recent: 0.02}: false,
		{Share: 0.02, Sure: 3.1, Recent: 0.02}: true,
		{Share: 0.06, Sure: 0.7, Recent: 0.06}: true,
		{Share: 0.06, Sure: 0.3, Recent: 0.06}: false,
	} {
		if g.IsSignificant(Understated) != want {
			t.Errorf("%+v: want %v", g, want)
		}
	}
}
