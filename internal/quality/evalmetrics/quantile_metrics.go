package evalmetrics

import (
	"cmp"
	"math"
	"slices"
)

// DefaultQuantileLevels returns the levels of the quantiles that bound the intervals of 80 and 95 %.
func DefaultQuantileLevels() []float64 { return []float64{0.025, 0.1, 0.9, 0.975} }

// QuantileMetrics holds the quality of a regression's quantiles on some rows.
type QuantileMetrics struct {
	Rows      int64                `json:"rows"`    // number of rows that had quantiles
	Pinball   float64              `json:"pinball"` // mean pinball loss over the levels, in the label's unit
	Levels    []Level              `json:"levels"`
	Intervals []PredictionInterval `json:"intervals,omitempty"` // one for each pair of levels that add up to 1, the narrowest first
}

// Level describes one quantile.
type Level struct {
	Level float64 `json:"level"`
	Below float64 `json:"below"` // share of the labels that were at most the quantile
}

// PredictionInterval describes the range between two quantiles.
type PredictionInterval struct {
	Share    float64 `json:"share"`    // share of the labels that the interval is meant to hold
	Coverage float64 `json:"coverage"` // share of the labels that it held
	Width    float64 `json:"width"`    // mean width, in the label's unit
}

// A QuantileAccumulator sums the quality of quantiles. Its memory does not grow with the rows.
type QuantileAccumulator struct {
	levels []float64
	rows   int64
	weight float64
	loss   float64
	// These hold weighted sums for each level: of the labels below the quantile, of those up to it, and of the quantile.
	under, upTo, sums []float64
}

// NewQuantileAccumulator returns an empty sheet for quantiles at the given levels.
func NewQuantileAccumulator(levels []float64) *QuantileAccumulator {
	n := len(levels)
	return &QuantileAccumulator{levels: levels, under: make([]float64, n), upTo: make([]float64, n), sums: make([]float64, n)}
}

// Add adds a row with one quantile per level. It ignores a row whose quantiles are NaN.
func (s *QuantileAccumulator) Add(label, weight float64, quantiles []float64) {
	if math.IsNaN(quantiles[0]) {
		return
	}
	s.rows++
	s.weight += weight
	for k, q := range quantiles {
		s.loss += weight * max(s.levels[k]*(label-q), (s.levels[k]-1)*(label-q))
		s.sums[k] += weight * q
		if label < q {
			s.under[k] += weight
		}
		if label <= q {
			s.upTo[k] += weight
		}
	}
}

// Result returns the means, or nil if no row had quantiles. s may be nil.
func (s *QuantileAccumulator) Result() *QuantileMetrics {
	if s == nil || s.weight == 0 {
		return nil
	}
	out := &QuantileMetrics{Rows: s.rows, Pinball: s.loss / s.weight / float64(len(s.levels))}
	for low, level := range s.levels {
		out.Levels = append(out.Levels, Level{level, s.upTo[low] / s.weight})
		high := slices.IndexFunc(s.levels, func(other float64) bool { return other > level && math.Abs(level+other-1) < 1e-9 })
		if high >= 0 {
			share := math.Round(1e9*(1-2*level)) / 1e9
			out.Intervals = append(out.Intervals, PredictionInterval{share, (s.upTo[high] - s.under[low]) / s.weight, (s.sums[high] - s.sums[low]) / s.weight})
		}
	}
	slices.SortFunc(out.Intervals, func(a, b PredictionInterval) int { return cmp.Compare(a.Share, b.Share) })
	return out
}
