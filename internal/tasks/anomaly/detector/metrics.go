package detector

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file detects spikes and jumps in numeric time series (metrics). From format 3 on, it applies to jobs that have an event time
// and numbers, but no key and no category.
//
// # Metrics
//
// A metric drifts, which makes many rows rare. In a job with only a time and numbers, −ln(tail) therefore grows only logarithmically beyond
// 4. A number's deviation is ln(1 + z) against its last 500 values, plus up to 0.9 for a record. Each unit of the largest deviation beyond
// 1.5 adds 3 to −ln(tail), and 20 to the score. Without records, the deviation's average precision on NAB falls from 0.55 to 0.39.

const (
	minTimeSeriesRows = 32
	// The mean and the variance reflect about the last momentRows values. The record high and the record low decay towards the mean
	// over about recordRows values.
	momentRows, recordRows      = 500, 10_000
	maxZScore, maxLearnedZScore = 30, 1000
	// A value beyond the record high or low gets a bonus, so that a new spike outranks a recurring one:
	//
	//	margin = distance beyond the record / (distance from the mean to the record + standard deviation)
	//	bonus = recordWeight × min(margin, maxRecord)
	recordWeight, maxRecord = 3, 0.3
	// A value's deviation from the recent mean is about ln(1 + z-score). A deviation up to ordinaryDeviation is normal. Each further unit
	// adds deviationWeight to the score, and deviationSlope to −ln of the tail probability.
	ordinaryDeviation, deviationWeight, deviationSlope = 1.5, 20, 3
	// A slowly drifting time series makes many values look rare. To avoid false alerts, the part of −ln(tail probability) that exceeds
	// trustedSurprise is compressed: an excess of x counts as ln(1 + x).
	trustedSurprise = 4
)

// timeSeriesStats holds the recent mean and variance of one number, and its record high and low. Consecutive values of a metric resemble
// each other, so a slow drift makes many rows look rare. The distance from the recent mean distinguishes a spike or a jump from such a
// drift, and the records distinguish a new spike from one that recurs.
type timeSeriesStats struct {
	valueCount            float64 // number of the values learned, up to momentRows
	mean, variance        float64
	recordHigh, recordLow float64
}

// deviation returns ln(1 + the z-score of x), plus a bonus if x is a new record high or low.
func (m *timeSeriesStats) deviation(x float64) float64 {
	if m.valueCount < minTimeSeriesRows || x != x {
		return 0
	}
	width := math.Sqrt(m.variance) + float64(1e-3*math.Abs(m.mean)) + 1e-12
	above := (x - m.recordHigh) / (max(m.recordHigh-m.mean, 0) + width)
	below := (m.recordLow - x) / (max(m.mean-m.recordLow, 0) + width)
	record := min(max(above, below, 0), maxRecord)
	return kernel.Log(1+min(math.Abs(x-m.mean)/width, maxZScore)) + float64(recordWeight*record)
}

// learn adds a value, which must not be NaN.
func (m *timeSeriesStats) learn(x float64) {
	if m.valueCount == 0 {
		m.recordHigh, m.recordLow = x, x
	}
	// Clamp x. One extreme value would otherwise inflate the variance so much that no later spike is detected.
	if limit := float64(maxLearnedZScore * math.Sqrt(m.variance)); m.valueCount >= minTimeSeriesRows && limit > 0 {
		x = min(max(x, m.recordLow-limit), m.recordHigh+limit)
	}
	m.valueCount = min(m.valueCount+1, momentRows)
	difference := x - m.mean
	m.mean += difference / m.valueCount
	m.variance = (1 - 1/m.valueCount) * (m.variance + difference*difference/m.valueCount)
	m.recordHigh = max(x, m.recordHigh+(m.mean-m.recordHigh)/recordRows)
	m.recordLow = min(x, m.recordLow+(m.mean-m.recordLow)/recordRows)
}

// addTimeSeriesScore adjusts the score and the tail probability of example i in a job that treats its numbers as time series. It first
// raises a very low tail probability, which a slow drift may have caused; see trustedSurprise. It then takes the number that deviates most
// from its recent values. If the deviation exceeds ordinaryDeviation, the score rises and the tail probability falls.
func (s *Stepper) addTimeSeriesScore(i int) {
	var largest FeatureContribution
	term := 0
	for j := range s.model.features {
		k := s.model.features[j].denseInputIndex
		if k < 0 {
			continue
		}
		series, x := &s.state.timeSeries[k], float64(s.batchInputs.Dense[i*s.model.numericFeatureCount+k])
		if beyond := series.deviation(x) - ordinaryDeviation; beyond > largest.Score {
			term, largest = j, FeatureContribution{Score: beyond, Kind: High}
			if x < series.mean {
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
