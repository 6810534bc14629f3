package gate

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// servedOnTwoGroups returns the served loss of a version with the true probabilities. A fifth of the rows have three times the rate of
// positives, and the others half of it. flip swaps the two labels.
func servedOnTwoGroups(t *testing.T, seed uint64, n int, rate float64, flip bool) (*Line, *tidemill.ServedLoss) {
	t.Helper()
	l := newTestLine(t, Config{Binary: true, Champion: Serving{Version: 1}}, &LineState{Serves: byNewest, Newest: 1, Caught: true, Counted: tidemill.Cut{0}})
	random := rand.New(rand.NewPCG(seed, 3))
	e := Answered{By: 1}
	for range n {
		p, y := rate/2, 0.0
		if random.IntN(5) == 0 {
			p = 3 * rate
		}
		if random.Float64() < p {
			y = 1
		}
		e.Newest, e.Prior = append(e.Newest, float32(-math.Log(1-math.Abs(y-p)))), append(e.Prior, float32(-math.Log(1-math.Abs(y-rate))))
		if flip {
			y = 1 - y
		}
		e.Labels = append(e.Labels, float32(y))
	}
	for i := range n {
		l.addServedLoss(&e, i, 1, float64(e.Prior[i]), 1)
	}
	return l, l.Served()
}

func TestIntervalsCoverTheTruth(t *testing.T) {
	entropy := func(p float64) float64 { return -p*math.Log(p) - (1-p)*math.Log(1-p) }
	const runs = 100
	for rate, n := range map[float64]int{0.2: 1500, 0.02: 15_000} {
		ratio := (0.2*entropy(3*rate) + 0.8*entropy(rate/2)) / entropy(rate)
		auc := 0.5 + (0.6-0.2*(1-3*rate)/(1-rate))/2
		var ratios, aucs int
		for seed := range uint64(runs) {
			_, s := servedOnTwoGroups(t, seed, n, rate, false)
			if s.RatioLow < ratio && ratio < s.RatioHigh && s.RatioHigh-s.RatioLow < 0.35 {
				ratios++
			}
			if v := s.Metrics.Values[1]; v.Low < auc && auc < v.High {
				aucs++
			}
		}
		if ratios < 0.9*runs || aucs < 0.9*runs {
			t.Errorf("rate %v: of %d intervals, %d cover the ratio and %d the AUC", rate, runs, ratios, aucs)
		}
	}
}

func TestAFigureFromFewRareLabelsIsWithheld(t *testing.T) {
	for flip, which := range map[bool]string{false: "are positive", true: "are negative"} {
		l, s := servedOnTwoGroups(t, 1, 3000, 0.002, flip)
		text, err := json.Marshal(s)
		if err != nil || !strings.Contains(s.Withheld, which) || s.Metrics != nil || strings.Contains(string(text), "loss") || !l.LacksEvidence() {
			t.Errorf("3,000 rows give %s, %v", text, err)
		}
		if _, s = servedOnTwoGroups(t, 1, 40_000, 0.002, flip); !s.HasLosses() || s.Metrics != nil {
			t.Errorf("40,000 rows give %+v, want a loss but no AUC", s)
		}
		l, s = servedOnTwoGroups(t, 1, 600_000, 0.002, flip)
		if rare := min(*s.Positives, s.Rows-*s.Positives); rare < figureRare || s.Metrics == nil || l.LacksEvidence() {
			t.Errorf("600,000 rows give %+v with %d rare labels", s, rare)
		}
	}
}
