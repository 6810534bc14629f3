package gate

import "slices"

// Account is a CUSUM: a running sum of one model's excess loss over another's, in nats, that restarts whenever it falls
// to 0. exp(Owed()) is the odds that the other model is better. Stopping as soon as these odds are high is rarely
// wrong, however often the sum is tested (an e-detector, by Shin, Ramdas and Rinaldo).
type Account struct {
	Sum float64 `json:"sum,omitempty"`
	Top float64 `json:"top,omitempty"` // the largest contribution of a single row to Sum
}

// Add adds the difference between the two losses on one row.
func (a *Account) Add(d float64) {
	a.Sum += d
	a.Top = max(a.Top, d)
	if a.Sum <= 0 {
		*a = Account{}
	}
}

// Owed returns the sum without its largest row, so that no single row can decide.
func (a *Account) Owed() float64 { return a.Sum - a.Top }

// worstSuffixExcessLoss returns a version's excess loss over its predecessor on the newest rows. It sums the suffix of the rows on
// which the version does worst, and leaves out the three largest differences. A difference that is not finite counts as
// maxExcess.
func worstSuffixExcessLoss(worse []float64) float64 {
	var a Account
	var heavy [3]float64
	for _, d := range worse {
		if !isFinite(d) {
			d = maxExcess
		}
		a.Add(d)
		if a.Sum == 0 {
			heavy = [3]float64{}
			continue
		}
		for i := range heavy {
			if d > heavy[i] {
				heavy[i], d = d, heavy[i]
			}
		}
	}
	return a.Sum - heavy[0] - heavy[1] - heavy[2]
}

// maxSuffixGainOnPredecessor returns the most that a version gains on its predecessor from some row to the last.
func maxSuffixGainOnPredecessor(worse []float64) (most float64) {
	var gain float64
	for _, d := range slices.Backward(worse) {
		if !isFinite(d) {
			d = maxExcess
		}
		gain -= d
		most = max(most, gain)
	}
	return most
}

// maxExcess caps how far one row's loss can count above the baseline's, in nats. A non-finite loss counts this much.
// Four such rows are enough to reach the highest threshold for replacing a champion (mostLimit).
const maxExcess = 50

// natConverter converts losses to nats. Log losses are in nats already. Other losses are divided by twice the baseline's mean
// loss, which turns a squared error into the log loss of a normal distribution. Row weights are taken relative to the
// mean weight.
type natConverter struct {
	Rows   float64 `json:"rows,omitempty"`
	Weight float64 `json:"weight,omitempty"`
	Loss   float64 `json:"loss,omitempty"` // weighted sum of the baseline's losses
}

// natsPerLoss returns the factor that converts a row's loss to nats, estimated from the earlier rows. logs is true if the
// losses are log losses.
func (n *natConverter) natsPerLoss(weight float64, logs bool) float64 {
	switch {
	case n.Weight == 0 && logs:
		return 1
	case logs:
		return weight * n.Rows / n.Weight
	case n.Loss > 0:
		return weight * n.Rows / (2 * n.Loss)
	}
	return 0
}

// addRow adds a row's weight and the baseline's loss on it.
func (n *natConverter) addRow(weight, loss float64) {
	n.Rows++
	n.Weight += weight
	n.Loss += weight * loss
}
