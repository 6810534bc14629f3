// Package outputloss compares the further outputs of a graph with their constant baselines.
//
// An Account holds the losses of one output on the newest rows that have its label. It reports them as task metrics, which the
// judge stores with the served loss. DescribeWorse reads from these metrics which outputs are worse than their constants.
package outputloss

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

const (
	// An Account covers the newest third of its rows, which leaves out a job's weak first versions, within these bounds.
	leastRows, mostRows = 500, 10_000
	// The constant learns from warmUpRows rows before any row counts.
	warmUpRows = 10
	// An output is worse than its constant if its excess loss is at least leastErrors standard errors, and leastNats in total. The
	// total guards against rows that lack a rare label by chance, on which the smaller prediction always wins.
	leastErrors, leastNats = 3, 15
	// The standard error is estimated from blocks of consecutive rows, because neighbouring rows may be correlated.
	blocks = 25
)

// The names of an output's metrics are its own name with these suffixes.
const (
	logLossSuffix = ".log_loss"
	rmseSuffix    = ".rmse"
	excessSuffix  = ".excess_loss" // present only while the output is worse than its constant
)

// An Account holds the losses of one output. It belongs to one goroutine.
type Account struct {
	name     string
	spec     tidemill.Spec // has only the output's label
	constant *predict.ConstantBaseline
	seen     int
	rows     []rowLosses // oldest first
}

type rowLosses struct{ weight, output, constant float32 }

// NewAccount returns an empty Account for the output with the given label.
func NewAccount(label *tidemill.OutputLabel) *Account {
	a := &Account{name: label.Name, spec: tidemill.Spec{Label: label.Label()}}
	a.constant = predict.NewBaselineFromValues(&a.spec, make([]float32, max(1, len(label.Classes))), 0)
	return a
}

// Add adds rows that the model was not trained on. predictions is [len(labels) × the output's width]. A row whose label is NaN
// is ignored. Empty weights mean that all weights are 1.
func (a *Account) Add(predictions, labels, weights []float32) {
	losses := make([]float32, len(labels))
	engine.PredictionLosses(losses, &a.spec, predictions, labels)
	for i, y := range labels {
		weight := float32(1)
		if len(weights) > 0 {
			weight = weights[i]
		}
		if y != y || !(weight > 0) {
			continue
		}
		constant := a.constant.Losses(labels[i:i+1], []float32{weight}, 0)[0]
		a.seen++
		if a.seen > warmUpRows && isFinite(losses[i]) && isFinite(constant) {
			a.rows = append(a.rows, rowLosses{weight, losses[i], constant})
		}
	}
	keep := min(max(a.seen/3, leastRows), mostRows)
	a.rows = a.rows[max(0, len(a.rows)-keep):]
}

func isFinite(x float32) bool { return x-x == 0 }

// Metrics returns the output's metrics. earlier holds the last reported metrics of all outputs. After a restart of the judge,
// Metrics returns the earlier values until the account has leastRows rows, or half as many rows as the earlier values covered.
func (a *Account) Metrics(earlier []tidemill.TaskMetric) []tidemill.TaskMetric {
	earlier = slices.DeleteFunc(slices.Clone(earlier), func(m tidemill.TaskMetric) bool {
		return !slices.Contains([]string{a.name + logLossSuffix, a.name + rmseSuffix, a.name + excessSuffix}, m.Name)
	})
	n := int64(len(a.rows))
	if n == 0 || (len(earlier) > 0 && n < min(earlier[0].Rows/2, leastRows)) {
		return earlier
	}
	output, constant := meanLosses(a.rows)
	unit, suffix, natsPerLoss := numtext.LossUnit{}, logLossSuffix, 1.0
	if a.spec.Label.Type == tidemill.Regression { // treat the errors as normal, with the variance of the constant's errors
		unit, suffix, natsPerLoss = numtext.LossUnit{Regression: true}, rmseSuffix, 1/(2*constant)
	}
	out := []tidemill.TaskMetric{{
		Name: a.name + suffix, Title: unit.Name() + " of output " + a.name, Rows: n,
		Value: unit.LossForDisplay(output), Baseline: unit.LossForDisplay(constant),
	}}
	if errors := a.excessInStandardErrors(); errors >= leastErrors && (output-constant)*float64(n)*natsPerLoss >= leastNats {
		out = append(out, tidemill.TaskMetric{Name: a.name + excessSuffix, Title: "excess loss of output " + a.name + " in standard errors", Rows: n, Value: errors})
	}
	return out
}

// meanLosses returns the weighted mean losses of an output and its constant.
func meanLosses(rows []rowLosses) (output, constant float64) {
	total := 0.0
	for _, r := range rows {
		total += float64(r.weight)
		output += float64(r.weight) * float64(r.output)
		constant += float64(r.weight) * float64(r.constant)
	}
	return output / total, constant / total
}

// excessInStandardErrors returns by how many standard errors the output's loss exceeds the constant's, at most 99. It returns 0
// if there are too few rows.
func (a *Account) excessInStandardErrors() float64 {
	if len(a.rows) < 2*blocks {
		return 0
	}
	var sums [blocks]float64
	for i, r := range a.rows {
		sums[i*blocks/len(a.rows)] += float64(r.weight) * (float64(r.output) - float64(r.constant))
	}
	var mean, squares float64
	for _, sum := range sums {
		mean += sum / blocks
	}
	for _, sum := range sums {
		squares += (sum - mean) * (sum - mean)
	}
	if mean <= 0 {
		return 0
	}
	return min(99, mean/math.Sqrt(squares/(blocks-1)/blocks))
}

// DescribeWorse returns a sentence for each output that is worse than its constant. m may be nil.
func DescribeWorse(m *tidemill.TaskMetrics) (sentences []string) {
	if m == nil {
		return nil
	}
	for i, excess := range m.Values {
		if name, ok := strings.CutSuffix(excess.Name, excessSuffix); ok && i > 0 && excess.Value > 0 {
			loss := m.Values[i-1]
			unit := numtext.LossUnit{Regression: loss.Name == name+rmseSuffix}
			sentences = append(sentences, fmt.Sprintf("output %s is worse than a constant: on its last %s labelled rows, its %s is %s, and the constant's is %s",
				name, numtext.Count(loss.Rows), unit.Name(), numtext.Short(loss.Value), numtext.Short(loss.Baseline)))
		}
	}
	return sentences
}
