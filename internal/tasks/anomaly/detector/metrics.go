package detector

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file scores metrics with edition.UsualPeaks. A job has metrics if it has an event time and numbers, but no key and no category.

const (
	minMetricRows = 32
	// The mean and the variance follow about momentRows values. Records approach the mean in about recordRows values.
	momentRows, recordRows      = 500, 10_000
	maxZScore, maxLearnedZScore = 30, 1000
	// A record counts up to maxRecord times the distance of the last one from the mean.
	recordWeight, maxRecord = 3, 0.3
	// Each unit of a deviation beyond ordinaryDeviation adds deviationWeight to the score, and deviationSlope to −ln(tail).
	ordinaryDeviation, deviationWeight, deviationSlope = 1.5, 20, 3
	// Beyond trustedSurprise, the other terms raise −ln(tail) only logarithmically.
	trustedSurprise = 4
)

// metricState holds the recent moments and the records of one number. Consecutive values of a metric resemble each other, so a
// slow drift makes many rows rare. The distance from the recent mean tells such rows from a spike or a jump, and the records tell
// a spike that recurs from a new one.
type metricState struct {
	rows            float64 // up to momentRows
	mean, variance  float64
	highest, lowest float64
}

// deviation returns ln(1 + the z-score of x), and more if x is a record.
func (m *metricState) deviation(x float64) float64 {
	if m.rows < minMetricRows || x != x {
		return 0
	}
	width := math.Sqrt(m.variance) + float64(1e-3*math.Abs(m.mean)) + 1e-12
	above := (x - m.highest) / (max(m.highest-m.mean, 0) + width)
	below := (m.lowest - x) / (max(m.mean-m.lowest, 0) + width)
	record := min(max(above, below, 0), maxRecord)
	return kernel.Log(1+min(math.Abs(x-m.mean)/width, maxZScore)) + float64(recordWeight*record)
}

// learn adds a value, which must not be NaN.
func (m *metricState) learn(x float64) {
	if m.rows == 0 {
		m.highest, m.lowest = x, x
	}
	if limit := float64(maxLearnedZScore * math.Sqrt(m.variance)); m.rows >= minMetricRows && limit > 0 { // one absurd value must not hide all later ones
		x = min(max(x, m.lowest-limit), m.highest+limit)
	}
	m.rows = min(m.rows+1, momentRows)
	difference := x - m.mean
	m.mean += difference / m.rows
	m.variance = (1 - 1/m.rows) * (m.variance + difference*difference/m.rows)
	m.highest = max(x, m.highest+(m.mean-m.highest)/recordRows)
	m.lowest = min(x, m.lowest+(m.mean-m.lowest)/recordRows)
}

// addMetricTerm adds the largest deviation of the numbers of example i to its score and its tail.
func (s *Stepper) addMetricTerm(i int) {
	var largest FeatureContribution
	term := 0
	for j := range s.m.inputs {
		k := s.m.inputs[j].number
		if k < 0 {
			continue
		}
		metric, x := &s.state.metrics[k], float64(s.source.Dense[i*s.m.numbers+k])
		if beyond := metric.deviation(x) - ordinaryDeviation; beyond > largest.Score {
			term, largest = j, FeatureContribution{Score: beyond, Kind: High}
			if x < metric.mean {
				largest.Kind = Low
			}
		}
	}

	surprise := -kernel.Log(max(s.tails[i], 1e-300))
	if surprise > trustedSurprise {
		surprise = trustedSurprise + kernel.Log(1+surprise-trustedSurprise)
	}
	s.tails[i] = kernel.Exp(-surprise - float64(deviationSlope*largest.Score))
	t, added := &s.FeatureContributions(i)[term], float64(deviationWeight*largest.Score)
	if added > max(t.Score, 0) {
		t.Kind = largest.Kind
	}
	t.Score += added
}
