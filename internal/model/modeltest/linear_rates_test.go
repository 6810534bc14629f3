package modeltest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/bench/workload"
)

// On clicks, whose many columns of ids have small effects, the default logistic job has a clearly lower loss than with
// the fixed rates of edition 4.
func TestDefaultRatesSuitManyWeakIDs(t *testing.T) {
	const n = 10_000
	clicks := &workload.Clicks{Seed: 1}
	rows := clicks.Batch(0, n)
	defer rows.Release()
	var features []string
	for _, f := range clicks.Schema().Fields()[2:] {
		features = append(features, "{column: "+f.Name+"}")
	}
	job := fmt.Sprintf("model: m\nstream: {topic: t}\nlabel: {column: clicked}\nfeatures: [%s]\narchitecture: {kind: logistic}\n", strings.Join(features, ", "))
	before := New(t, job+"rules: 4\n", rows.Schema()).TrainOnePass(rows) / n
	now := New(t, job, rows.Schema()).TrainOnePass(rows) / n
	t.Logf("the loss is %.4f, and %.4f in edition 4", now, before)
	if !(now < 0.95*before) {
		t.Error("the gain is less than 5 %")
	}
}

// A default logistic job follows a relation that reverses after 400,000 rows, for a number and for ids.
func TestDefaultRatesKeepAdapting(t *testing.T) {
	const old, reversed, ahead = 400_000, 100_000, 5000
	r := rand.New(rand.NewPCG(1, 2))
	rows := make([]row, old+reversed+ahead)
	truth := make([]float64, len(rows)) // loss of the true probabilities
	for i := range rows {
		x, id := r.NormFloat64(), r.IntN(5)
		score := x + float64(id-2)/2
		if i >= old {
			score = -score
		}
		p, y := 1/(1+math.Exp(-score)), 0.0
		if r.Float64() < p {
			y = 1
		}
		rows[i] = row{[]float64{x}, []string{string(rune('a' + id))}, y}
		truth[i] = -math.Log(math.Abs(1 - y - p))
	}
	s := &Set{Label: "column: y"}
	s.buildFromRows(rows)
	p := New(t, s.JobYAML("logistic"), s.Rows.Schema())
	p.TrainOnePass(s.Rows.NewSlice(0, old+reversed))
	last := s.Rows.NewSlice(old+reversed, old+reversed+ahead)
	got, best := loss(p.Predict(last), p.Labels(last), false), 0.0
	for _, l := range truth[old+reversed:] {
		best += l / ahead
	}
	t.Logf("the loss is %.4f, and that of the true probabilities %.4f", got, best)
	if !(got < 1.01*best) {
		t.Error("the model has not followed the change")
	}
}
