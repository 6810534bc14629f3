package modeltest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/bench/workload"
)

// On clicks, whose many columns of ids have small effects, default jobs have a lower loss than with rates that
// ignore the number of features.
func TestDefaultRatesSuitManyWeakIDs(t *testing.T) {
	clicks := &workload.Clicks{Seed: 1}
	rows := clicks.Batch(0, 10_000)
	defer rows.Release()
	var features []string
	for _, f := range clicks.Schema().Fields()[2:] {
		features = append(features, "{column: "+f.Name+"}")
	}
	job := fmt.Sprintf("model: m\nstream: {topic: t}\nlabel: {column: clicked}\nfeatures: [%s]\n", strings.Join(features, ", "))
	for kind, share := range map[string]float64{"logistic": 0.95, "fm": 0.8, "deepfm": 0.98} {
		t.Run(kind, func(t *testing.T) {
			compareWithFixedRates(t, kind, job+"architecture: {kind: "+kind+"}\n", rows, share)
		})
	}
}

// On many numbers that rise and fall together, the architectures that multiply features have a lower loss than with fixed rates.
func TestDefaultRatesSuitManyCorrelatedNumbers(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	rows := make([]row, 3000)
	for i := range rows {
		level := r.NormFloat64()
		numbers := make([]float64, 50)
		for j := range numbers {
			numbers[j] = level + r.NormFloat64()/4
		}
		rows[i] = row{numbers, nil, 5*level + r.NormFloat64()}
	}
	s := &Set{Label: "column: y, type: regression"}
	s.buildFromRows(rows)
	for _, kind := range []string{"fm", "deepfm", "dcn"} {
		t.Run(kind, func(t *testing.T) { compareWithFixedRates(t, kind, s.JobYAML(kind), s.Rows, 0.9) })
	}
}

// compareWithFixedRates checks that the job's progressive loss is less than the given share of its loss with the rates that suit few features.
func compareWithFixedRates(t *testing.T, kind, job string, rows arrow.RecordBatch, share float64) {
	rates := map[string][]any{"logistic": {0.2, 0.7, 10}, "fm": {0.2, 0.1, 1}, "deepfm": {0.1, 0.05, 1}, "dcn": {0.1, 0.05, 1}}[kind]
	fixed := fmt.Sprintf("optimizer: {sparse: {adagrad: {lr: %v, initial: 0.3, memory: 1000}}, dense: {adagrad: {lr: %v, initial: %v, memory: 1000}}}\n", rates...)
	before := New(t, job+fixed, rows.Schema()).TrainOnePass(rows)
	ratio := New(t, job, rows.Schema()).TrainOnePass(rows) / before
	t.Logf("the loss is %.3f times that of fixed rates", ratio)
	if !(ratio < share) {
		t.Errorf("the limit is %v", share)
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
