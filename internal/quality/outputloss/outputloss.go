// Package outputloss checks whether each additional output of a graph predicts better than a constant.
//
// An [Account] holds the recent losses of one output, and reports them as task metrics. The judge, which decides whether a model version is
// published, stores these metrics with the loss of the serving model. [DescribeWorse] reads the metrics, and describes the outputs that are
// worse than a constant.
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
	// leastRows and mostRows bound the number of recent rows whose losses are kept. Within these bounds, an Account keeps the newest third
	// of all rows seen, so that it forgets the losses of a job's early, weak models.
	leastRows, mostRows = 500, 10_000
	// warmUpRows is the number of first rows that only train the constant baseline. Their losses are not recorded.
	warmUpRows = 10
	// An output counts as worse than the constant baseline if two conditions hold. Its loss must exceed the baseline's by at least
	// leastErrors standard errors, and the excess summed over the rows must be at least leastNats nats. The second condition prevents a
	// false alarm when a rare class happens not to occur in the rows. The predictor that gives that class the lower probability then wins
	// by chance.
	leastErrors, leastNats = 3, 15
	// The standard error is estimated from blocks of consecutive rows, because neighbouring rows may be correlated.
	blocks = 25
)

// The names of an output's metrics are its own name with these suffixes.
const (
	logLossSuffix = ".log_loss"
	rmseSuffix    = ".rmse"
	excessSuffix  = ".excess_loss" // present only while the output is worse than the constant baseline
)

// An Account compares the loss of one output of a graph with that of a constant baseline, on recent rows. Both losses always
// cover the same rows, of which it keeps at most mostRows. It is not safe for concurrent use.
type Account struct {
	// OtherLoss is true if the output is trained for another loss than the Account's. It is then never reported as worse.
	OtherLoss bool

	outputName       string
	labelOnlySpec    tidemill.Spec // a job spec in which only the output's label is set; the label selects the loss function
	baseline         *predict.ConstantBaseline
	labelledRowsSeen int         // the number of added rows with a label and a positive weight
	recentLosses     []rowLosses // one entry for each row that is kept, oldest first
}

// rowLosses holds one row's weight, and the losses of the output and of the constant baseline on that row.
type rowLosses struct{ weight, outputLoss, baselineLoss float32 }

// NewAccount returns an empty Account for the output with the given label.
func NewAccount(label *tidemill.OutputLabel) *Account {
	a := &Account{outputName: label.Name, labelOnlySpec: tidemill.Spec{Label: label.Label()}}
	a.baseline = predict.NewBaselineFromValues(&a.labelOnlySpec, make([]float32, max(1, len(label.Classes))), 0)
	return a
}

// Add adds rows that the model was not trained on. predictions is [len(labels) × the output's width]. A row whose label is NaN
// is ignored. Empty weights mean that all weights are 1.
func (a *Account) Add(predictions, labels, weights []float32) {
	losses := make([]float32, len(labels))
	engine.PredictionLosses(losses, &a.labelOnlySpec, predictions, labels)
	for i, y := range labels {
		weight := float32(1)
		if len(weights) > 0 {
			weight = weights[i]
		}
		if y != y || !(weight > 0) {
			continue
		}
		constant := a.baseline.Losses(labels[i:i+1], []float32{weight}, 0)[0]
		a.labelledRowsSeen++
		if a.labelledRowsSeen > warmUpRows && isFinite(losses[i]) && isFinite(constant) {
			a.recentLosses = append(a.recentLosses, rowLosses{weight, losses[i], constant})
		}
	}
	keep := min(max(a.labelledRowsSeen/3, leastRows), mostRows)
	a.recentLosses = a.recentLosses[max(0, len(a.recentLosses)-keep):]
}

func isFinite(x float32) bool { return x-x == 0 }

// Metrics returns the recent loss of the output and of its baseline, for reporting. The argument earlier holds the metrics of the previous
// report.
//
// An Account is empty after a restart, so Metrics repeats the output's previous metrics until the Account has enough rows. It needs
// leastRows rows, or half as many rows as the previous report covered, whichever is fewer.
func (a *Account) Metrics(earlier []tidemill.TaskMetric) []tidemill.TaskMetric {
	earlier = slices.DeleteFunc(slices.Clone(earlier), func(m tidemill.TaskMetric) bool {
		return !slices.Contains([]string{a.outputName + logLossSuffix, a.outputName + rmseSuffix, a.outputName + excessSuffix}, m.Name)
	})
	n := int64(len(a.recentLosses))
	if n == 0 || (len(earlier) > 0 && n < min(earlier[0].Rows/2, leastRows)) {
		return earlier
	}
	output, constant := meanLosses(a.recentLosses)
	unit, suffix, natsPerLoss := numtext.LossUnit{}, logLossSuffix, 1.0
	// natsPerLoss converts squared error to log loss, assuming Gaussian errors with the baseline's variance.
	if a.labelOnlySpec.Label.Type == tidemill.Regression {
		unit, suffix, natsPerLoss = numtext.LossUnit{Regression: true}, rmseSuffix, 1/(2*constant)
	}
	out := []tidemill.TaskMetric{{
		Name: a.outputName + suffix, Title: unit.Name() + " of output " + a.outputName, Rows: n,
		Value: unit.LossForDisplay(output), Baseline: unit.LossForDisplay(constant),
	}}
	if errors := a.excessInStandardErrors(); !a.OtherLoss && errors >= leastErrors && (output-constant)*float64(n)*natsPerLoss >= leastNats {
		out = append(out, tidemill.TaskMetric{Name: a.outputName + excessSuffix, Title: "excess loss of output " + a.outputName + " in standard errors", Rows: n, Value: errors})
	}
	return out
}

// meanLosses returns the weighted mean losses of the output and of the constant baseline.
func meanLosses(rows []rowLosses) (output, constant float64) {
	total := 0.0
	for _, r := range rows {
		total += float64(r.weight)
		output += float64(r.weight) * float64(r.outputLoss)
		constant += float64(r.weight) * float64(r.baselineLoss)
	}
	return output / total, constant / total
}

// excessInStandardErrors returns by how many standard errors the output's loss exceeds the constant's, at most 99. It returns 0
// if there are too few rows.
func (a *Account) excessInStandardErrors() float64 {
	if len(a.recentLosses) < 2*blocks {
		return 0
	}
	var sums [blocks]float64
	for i, r := range a.recentLosses {
		sums[i*blocks/len(a.recentLosses)] += float64(r.weight) * (float64(r.outputLoss) - float64(r.baselineLoss))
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

// DescribeWorse returns a sentence for each output whose metrics show it to be worse than the constant baseline. m may be
// nil.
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
