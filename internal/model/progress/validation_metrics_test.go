package progress

import (
	"bytes"
	"math"
	"math/rand/v2"
	"sort"
	"testing"

	"github.com/tidemill/tidemill"
)

func random(seed uint64, n int) []Outcome {
	r := rand.New(rand.NewPCG(seed, 1))
	outs := make([]Outcome, n)
	for i := range outs {
		x := r.NormFloat64() * 2
		p := float32(1 / (1 + math.Exp(-x)))
		var y float32
		if r.Float32() < p {
			y = 1
		}
		loss := -math.Log(float64(p))
		if y == 0 {
			loss = -math.Log(1 - float64(p))
		}
		outs[i] = NewOutcome(tidemill.Binary, []float32{p}, y, float32(loss))
	}
	return outs
}

func exactAUC(outs []Outcome) float64 {
	s := append([]Outcome(nil), outs...)
	sort.Slice(s, func(i, j int) bool { return s[i].Score < s[j].Score })
	var below, sum, np float64
	for _, o := range s {
		if o.Label == 1 {
			sum += below
			np++
		} else {
			below++
		}
	}
	return sum / (np * below)
}

func TestReportAgreesWithDirectSums(t *testing.T) {
	outs := random(7, 20000)
	s := New(tidemill.Binary)
	if err := s.Add(0, 0, AppendEncodedOutcomes(nil, outs), nil); err != nil {
		t.Fatal(err)
	}
	r := s.Total()
	var loss, correct, noChange, pos float64
	for i, o := range outs {
		loss += float64(o.Loss)
		pos += float64(o.Label)
		if o.Correct {
			correct++
		}
		if i > 0 && outs[i-1].Label == o.Label {
			noChange++
		}
	}
	n := float64(len(outs))
	for _, c := range []struct {
		name            string
		got, want, most float64
	}{
		{"loss", r.Loss, loss / n, 1e-9},
		{"accuracy", r.Accuracy, correct / n, 1e-12},
		{"no change", r.NoChangeAccuracy, noChange / (n - 1), 1e-12},
		{"auc", r.AUC, exactAUC(outs), 2e-4},
		{"prior", r.PriorLoss, -pos/n*math.Log(pos/n) - (1-pos/n)*math.Log(1-pos/n), 1e-12},
	} {
		if math.Abs(c.got-c.want) > c.most {
			t.Errorf("%s: got %v, want %v", c.name, c.got, c.want)
		}
	}
	half := s.Since(10000)
	if half.Examples != 10000 {
		t.Errorf("last half has %d examples", half.Examples)
	}
	if want := exactAUC(outs[10000:]); math.Abs(half.AUC-want) > 1e-3 {
		t.Errorf("AUC of the last half: %v, want %v", half.AUC, want)
	}
}

func TestSplitsOfABatchAddUpAndRoundTrip(t *testing.T) {
	outs := random(11, 200_000) // more examples than the initial windows hold, so that windows merge
	whole, split := New(tidemill.Binary), New(tidemill.Binary)
	if err := whole.Add(2, 0, AppendEncodedOutcomes(nil, outs), nil); err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(3, 3))
	for at := 0; at < len(outs); {
		n := min(1+r.IntN(300), len(outs)-at)
		if err := split.Add(2, int64(at), AppendEncodedOutcomes(nil, outs[at:at+n]), nil); err != nil {
			t.Fatal(err)
		}
		at += n
		if r.IntN(50) == 0 { // saving and restoring the state at any point must not change the result
			b, _ := split.AppendBinary(nil)
			var err error
			if split, err = Load(b); err != nil {
				t.Fatal(err)
			}
		}
	}
	a, _ := whole.AppendBinary(nil)
	b, _ := split.AppendBinary(nil)
	if !bytes.Equal(a, b) {
		t.Fatal("a split stream gives another state than the whole")
	}
	if len(whole.windows) > maxWindows {
		t.Fatalf("%d windows", len(whole.windows))
	}
}

// An example with weight k counts as k examples. An example with weight 0 does not count, whatever its loss.
func TestWeights(t *testing.T) {
	for _, kind := range []string{tidemill.Binary, tidemill.Regression, tidemill.Multiclass} {
		weighted, repeated := New(kind), New(kind)
		r := rand.New(rand.NewPCG(5, 5))
		outs := random(5, 4000)
		weights := make([]float32, len(outs))
		var all []Outcome
		for i := range outs {
			weights[i] = float32(r.IntN(4))
			if i == 0 {
				weights[i] = 1 // in regression the first example's loss is not counted, so it must not be repeated
			}
			if weights[i] == 0 {
				outs[i].Loss = float32(math.Inf(1))
			}
			for range int(weights[i]) {
				all = append(all, outs[i])
			}
		}
		half := len(outs) / 2
		for _, part := range [][2]int{{0, half}, {half, len(outs)}} {
			if err := weighted.Add(0, int64(part[0]), AppendEncodedOutcomes(nil, outs[part[0]:part[1]]), AppendExampleWeights(nil, weights[part[0]:part[1]])); err != nil {
				t.Fatal(err)
			}
			b, err := weighted.AppendBinary(nil)
			if err == nil {
				weighted, err = Load(b)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := repeated.Add(0, 0, AppendEncodedOutcomes(nil, all), nil); err != nil {
			t.Fatal(err)
		}
		a, b := weighted.Total(), repeated.Total()
		for name, x := range map[string][2]float64{
			"loss": {a.Loss, b.Loss}, "prior loss": {a.PriorLoss, b.PriorLoss}, "accuracy": {a.Accuracy, b.Accuracy},
			"auc": {a.AUC, b.AUC}, "calibration": {a.Calibration, b.Calibration},
		} {
			if math.Abs(x[0]-x[1]) > 1e-9 {
				t.Errorf("%s, %s: %v with weights, %v with repeated examples", kind, name, x[0], x[1])
			}
		}
		if p, q := weighted.Prior(2), repeated.Prior(2); math.Abs(float64(p[0]-q[0])) > 1e-6 {
			t.Errorf("%s: constant %v with weights, %v with repeated examples", kind, p, q)
		}
	}
}

func FuzzLoad(f *testing.F) {
	s := New(tidemill.Binary)
	_ = s.Add(1, 5, AppendEncodedOutcomes(nil, random(5, 2000)), nil)
	b, _ := s.AppendBinary(nil)
	f.Add(b)
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := Load(data)
		if err != nil {
			return
		}
		s.Total()
		if _, err := s.AppendBinary(nil); err != nil {
			t.Fatal(err)
		}
	})
}

// Predictions of exactly 0 and 1, which a confident model gives in float32, rank lowest and highest.
func TestAUCOfCertainPredictions(t *testing.T) {
	s := New(tidemill.Binary)
	outs := []Outcome{{Score: 0}, {Score: 0.3}, {Score: 0.8, Label: 1}, {Score: 1, Label: 1}}
	if err := s.Add(0, 0, AppendEncodedOutcomes(nil, outs), nil); err != nil {
		t.Fatal(err)
	}
	if auc := s.Total().AUC; auc != 1 {
		t.Errorf("AUC %v, want 1", auc)
	}
}
