package detector

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file scores metrics with edition.UsualPeaks. A job has metrics if it has an event time and numbers, but no key and no category.

const (
	minMetricRows = 32
	// The mean and the variance reflect about the last momentRows values. The record high and the record low decay towards the mean
	// over about recordRows values.
	momentRows, recordRows      = 500, 10_000
	maxZScore, maxLearnedZScore = 30, 1000
	// A value beyond the record high or low counts as more unusual. Its margin over the old record, relative to that record's distance from
	// the mean, is limited to maxRecord, multiplied by recordWeight, and added to ln(1 + z-score).
	recordWeight, maxRecord = 3, 0.3
	// A value's deviation is about ln(1 + z-score). Each unit of it beyond ordinaryDeviation adds deviationWeight to the score, and
	// deviationSlope to −ln of the tail probability.
	ordinaryDeviation, deviationWeight, deviationSlope = 1.5, 20, 3
	// trustedSurprise damps the evidence from rare values, which a slow drift of a metric inflates. The part of their −ln(tail probability)
	// above it is reduced to its logarithm.
	trustedSurprise = 4
)

// metricState holds the recent mean and variance of one number, and its record high and low. Consecutive values of a metric resemble
// each other, so a slow drift makes many rows look rare. The distance from the recent mean distinguishes a spike or a jump from such a
// drift, and the records distinguish a new spike from one that recurs.
type metricState struct {
	valueCount            float64 // number of the values learned, up to momentRows
	mean, variance        float64
	recordHigh, recordLow float64
}

// deviation returns ln(1 + the z-score of x), plus a bonus if x is a new record high or low.
func (m *metricState) deviation(x float64) float64 {
	if m.valueCount < minMetricRows || x != x {
		return 0
	}
	width := math.Sqrt(m.variance) + float64(1e-3*math.Abs(m.mean)) + 1e-12
	above := (x - m.recordHigh) / (max(m.recordHigh-m.mean, 0) + width)
	below := (m.recordLow - x) / (max(m.mean-m.recordLow, 0) + width)
	record := min(max(above, below, 0), maxRecord)
	return kernel.Log(1+min(math.Abs(x-m.mean)/width, maxZScore)) + float64(recordWeight*record)
}

// learn adds a value, which must not be NaN.
func (m *metricState) learn(x float64) {
	if m.valueCount == 0 {
		m.recordHigh, m.recordLow = x, x
	}
	if limit := float64(maxLearnedZScore * math.Sqrt(m.variance)); m.valueCount >= minMetricRows && limit > 0 { // one absurd value must not hide all later ones
		x = min(max(x, m.recordLow-limit), m.recordHigh+limit)
	}
	m.valueCount = min(m.valueCount+1, momentRows)
	difference := x - m.mean
	m.mean += difference / m.valueCount
	m.variance = (1 - 1/m.valueCount) * (m.variance + difference*difference/m.valueCount)
	m.recordHigh = max(x, m.recordHigh+(m.mean-m.recordHigh)/recordRows)
	m.recordLow = min(x, m.recordLow+(m.mean-m.recordLow)/recordRows)
}

// addMetricTerm finds the number of example i that deviates most from its recent values. If that deviation is not ordinary, it raises the
// example's score and lowers its tail probability. It first damps a very low tail probability from the other score terms.
func (s *Stepper) addMetricTerm(i int) {
	var largest FeatureContribution
	term := 0
	for j := range s.model.features {
		k := s.model.features[j].numberIndex
		if k < 0 {
			continue
		}
		metric, x := &s.state.metrics[k], float64(s.batchInputs.Dense[i*s.model.numericFeatureCount+k])
		if beyond := metric.deviation(x) - ordinaryDeviation; beyond > largest.Score {
			term, largest = j, FeatureContribution{Score: beyond, Kind: High}
			if x < metric.mean {
				largest.Kind = Low
			}
		}
	}

	surprise := -kernel.Log(max(s.tailProbabilities[i], 1e-300))
	if surprise > trustedSurprise {
		surprise = trustedSurprise + kernel.Log(1+surprise-trustedSurprise)
	}
	s.tailProbabilities[i] = kernel.Exp(-surprise - float64(deviationSlope*largest.Score))
	t, added := &s.FeatureContributions(i)[term], float64(deviationWeight*largest.Score)
	if added > max(t.Score, 0) {
		t.Kind = largest.Kind
	}
	t.Score += added
}
