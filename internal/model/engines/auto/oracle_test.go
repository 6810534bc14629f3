package auto

import (
	"encoding/csv"
	"fmt"
	"math"
	"os"
	"strconv"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// planted returns rows typical of real tables: numbers on several scales, one with missing values, one constant, ids of
// low and high cardinality, and an interaction of two columns.
func planted(n int, seed uint64) *rows {
	r := &rows{width: 5, fields: 3}
	at := seed
	uniform := func() float64 { at++; return float64(tidemill.Mix(at*golden)>>11) / (1 << 53) }
	normal := func() float64 {
		s := 0.0
		for range 12 {
			s += uniform()
		}
		return s - 6
	}
	nan := float32(math.NaN())
	for range n {
		z := [4]float64{normal(), normal(), normal(), normal()}
		user, shop, kind := int(100*math.Pow(uniform(), 3)), int(12*uniform()), int(3*uniform())
		price := float32(math.Exp(3 + 1.5*z[0]))
		if uniform() < 0.05 {
			price = nan
		}
		r.numbers = append(r.numbers, price, float32(math.Round(40+12*z[1])), float32(1e5+2e4*z[2]), float32(z[3]*z[3]*z[3]), 7)
		r.ids = append(r.ids, uint64(user), uint64(shop), uint64(kind))
		score := z[0] - 0.8*z[1] + 0.6*z[2] + 0.3*float64(kind) + math.Sin(float64(user)*2) + 0.5*math.Cos(float64(shop))
		if z[0]*z[1] > 0 {
			score += 0.8
		}
		label := float32(0)
		if uniform() < 1/(1+math.Exp(-score)) {
			label = 1
		}
		r.labels = append(r.labels, label)
	}
	return r
}

// amounts replaces the binary labels with numeric labels for a regression.
func (r *rows) amounts(seed uint64) *rows {
	for i, y := range r.labels {
		noise := float64(tidemill.Mix(seed+uint64(i))>>11) / (1 << 53)
		r.labels[i] = float32(20 + 30*float64(y) + 10*noise + float64(r.numbers[i*r.width+1])/4)
	}
	return r
}

// The scores of the base learners on a sample of 2,000 rows match those of an independent implementation of the same
// formulas. If TIDEMILL_ORACLE names a directory, the test writes that implementation's input there.
func TestOracle(t *testing.T) {
	for _, label := range []string{tidemill.Binary, tidemill.Regression} {
		t.Run(label, func(t *testing.T) {
			r := planted(2000, 1)
			if label == tidemill.Regression {
				r.amounts(2)
			}
			g := newRig(t, label, r, 1, 1)
			g.m.plan.plain = true
			g.learned = g.m.NewLearned()
			g.m.plan.fold = 1 << 40 // avoid hash collisions between pairs, which would differ in the oracle
			if dir := os.Getenv("TIDEMILL_ORACLE"); dir != "" {
				export(t, dir+"/"+label, r, g)
				t.Skip("wrote the oracle's input")
			}
			want := figures(t, "testdata/"+label+".csv")
			names := []string{"slow", "pairs", "fast", "network", "now"}
			worst := make([]float64, len(names))
			place := make([]int, len(names))
			g.learn(t, r, func(_, first int, at []int, res *engine.Result) {
				s := g.steps[0].(*stepper)
				for n, i := range at {
					w, ok := want[i]
					if !ok {
						continue
					}
					got := [5]float64{}
					for part, a := range s.scores[n][:boosted] {
						h := &s.view.heads[0]
						if label == tidemill.Binary {
							got[part] = sigmoid(a)
						} else if s.view.rows > 0 {
							got[part] = min(max(a+h.off, h.least), h.greatest)
						}
					}
					got[4] = float64(res.Predictions[n])
					for k, v := range got {
						if d := math.Abs(v-w[k]) / max(1, math.Abs(w[k])); !(d <= worst[k]) {
							worst[k], place[k] = d, i
						}
					}
				}
			})
			for k, d := range worst {
				t.Logf("%s: %.2g at row %d", names[k], d, place[k])
				if !(d <= 1e-3) {
					t.Errorf("%s lies %v off at row %d", names[k], d, place[k])
				}
			}
		})
	}
}

// figures reads a file in which each line has a row index and then the expected scores.
func figures(t *testing.T, name string) map[int][5]float64 {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	all, err := csv.NewReader(f).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	out := map[int][5]float64{}
	for _, line := range all {
		i, err := strconv.Atoi(line[0])
		if err != nil {
			t.Fatal(err)
		}
		var v [5]float64
		for k := range v {
			if v[k], err = strconv.ParseFloat(line[1+k], 64); err != nil {
				t.Fatal(err)
			}
		}
		out[i] = v
	}
	return out
}

// export writes the rows and the network's initial weights as text.
func export(t *testing.T, name string, r *rows, g *rig) {
	t.Helper()
	f, err := os.Create(name + ".rows")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for i := range r.len() {
		for _, x := range r.numbers[i*r.width : (i+1)*r.width] {
			fmt.Fprint(f, x, ",")
		}
		for _, x := range r.ids[i*r.fields : (i+1)*r.fields] {
			fmt.Fprint(f, x, ",")
		}
		fmt.Fprintln(f, r.labels[i])
	}
	w, err := os.Create(name + ".weights")
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	for _, x := range g.tensors[hidden] {
		fmt.Fprintln(w, x)
	}
}
