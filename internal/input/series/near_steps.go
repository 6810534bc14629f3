package series

import (
	"math"
	"math/bits"

	"github.com/tidemill/tidemill"
)

// This file lets a short-range forecast use its series' newest labels. The inputs of a forecast include simple forecasts, such as the mean
// of recent labels (simple_forecasts.go), and a summary of the series (series_summary.go). Normally these inputs come from labels that are
// at least one forecast horizon older than the row.
//
// If a row is less than a horizon after the newest label, it also gets a second set of these inputs, computed from all labels including the
// newest. The extra inputs are called near columns. The number of time steps from the newest label to the row is called the distance. For
// example, with a horizon of 7 days, a forecast for the day after the newest label has near columns with the distance 1.

const (
	// Distance is a column index in a series summary, like [IdleSteps], which it replaces in the summary of the near columns. The column
	// holds the number of time steps from the series' newest label to the row. A negative number marks a training row. The model learns
	// from the near columns of such a row, but does not use them to forecast it.
	Distance = IdleSteps
	// maxDistance limits how many labels a forecast reads. A row that is more than this many time steps after its series' newest label is
	// forecast only from labels that are at least one horizon old.
	maxDistance = 511
)

// addNearColumns appends the names of the near columns to names: a copy of each name with the prefix "near.". It sets l.nearest to the
// largest distance for which near columns are computed. It appends nothing if the horizon is one step.
func (l *SimpleForecasts) addNearColumns(names []string) []string {
	l.nearest = min((l.delay-1)/l.StepMillis(), maxDistance)
	if l.nearest == 0 {
		return names
	}
	for _, name := range names {
		names = append(names, "near."+name)
	}
	names[len(names)-SummaryLen+Distance] = "near.distance"
	return names
}

// NearColumnNames returns the names of the columns that are computed from the series' newest labels, not from those a whole horizon old.
// They are the second half of ColumnNames. It returns nil if there are none. l may be nil.
func (l *SimpleForecasts) NearColumnNames() []string {
	if l == nil || l.nearest == 0 {
		return nil
	}
	return l.names[len(l.names)/2:]
}

// DistanceColumnName returns the name of the column that holds the number of steps from the series' newest label to the row, or "" if the
// job has no such column.
func (l *SimpleForecasts) DistanceColumnName() string {
	if l.nearest == 0 {
		return ""
	}
	return l.NearColumnNames()[l.forecasts+Distance]
}

// DistanceClass returns the index of the bucket for a forecast that is distance steps ahead. The buckets are 1, 2, 3, 4-5, 6-7, 8-11,
// 12-15, and so on. The model learns one correction for all forecasts in a bucket.
func DistanceClass(distance int64) int {
	if distance < 4 {
		return int(distance) - 1
	}
	power := bits.Len64(uint64(distance)) - 1
	return 2*power - 3 + int(distance>>(power-1))
}

// firstDistanceOfClass returns the smallest number of steps ahead that DistanceClass puts in the given bucket.
func firstDistanceOfClass(class int) int64 {
	if class == 0 {
		return 1
	}
	return int64(3-class%2) << ((class - 1) / 2)
}

// DistanceClasses returns how many buckets of DistanceClass are needed to cover all forecasts of less than a horizon ahead.
func (l *SimpleForecasts) DistanceClasses() int { return DistanceClass(l.nearest) + 1 }

// ReportedDistances returns the numbers of steps ahead, below the horizon, at which a backtest measures the error: 1 to 8, 12, 16, 24, and
// so on. l may be nil.
func (l *SimpleForecasts) ReportedDistances() (all []int64) {
	for d := int64(1); l != nil && d <= l.nearest; d++ {
		if d < 8 || d == firstDistanceOfClass(DistanceClass(d)) {
			all = append(all, d)
		}
	}
	return all
}

// HorizonSteps returns the forecast horizon as a number of time steps, rounded up. A forecast at the full horizon uses only labels that are
// at least this many steps older than its row.
func (l *SimpleForecasts) HorizonSteps() int64 { return (l.delay-1)/l.StepMillis() + 1 }

// TrainingDistance returns how many steps ahead a labelled row is forecast in training, so that the model also learns to forecast less than
// a horizon ahead. The choice is a hash of the row's series and step. Each bucket of DistanceClass is equally likely.
func (l *SimpleForecasts) TrainingDistance(key uint64, step int64) int64 {
	random := tidemill.Mix(key + tidemill.Mix(uint64(step))) //nolint:gosec // any bits will do
	class := int(random>>33) % l.DistanceClasses()
	first, end := firstDistanceOfClass(class), min(firstDistanceOfClass(class+1), l.nearest+1)
	return first + int64(random&math.MaxInt32)%(end-first)
}

// forEachNearStepRange calls f with each range of steps whose labels ForecastNear may read for a row at the given step.
func (l *SimpleForecasts) forEachNearStepRange(step int64, f func(first, last int64)) {
	oldest := step - l.nearest
	f(oldest-max(l.long, l.history)+1, step)
	for _, period := range l.periods {
		for back := period; back < seasonalLag(period, l.nearest)+seasons*period; back += period {
			f(oldest-back-l.short+1, step-back)
		}
	}
}

// ForecastNear computes a row's near columns, the inputs for a short-range forecast, and writes them to dst. They are the simple forecasts
// and the series summary, computed from the labels that are at least distance steps before the row.
//
// at.Origin is the last step that a forecast at the full horizon may read. If none of the labels is newer than at.Origin, ForecastNear
// writes nothing and reports false.
func (l *SimpleForecasts) ForecastNear(dst []float64, w *Scratch, at StepAndOrigin, labels Labels, distance int64) bool {
	for ; distance <= l.nearest && at.Step-distance > at.Origin; distance++ {
		if w.IsLabelled(labels, at.Step-distance) {
			l.Forecast(dst, w, StepAndOrigin{Step: at.Step, Origin: at.Step - distance}, labels)
			dst[l.forecasts+Distance] = float64(distance)
			return true
		}
	}
	return false
}

// IsLabelled reports whether a step has a label.
func (w *Scratch) IsLabelled(labels Labels, step int64) bool {
	labels.Read(w.recent[:1], step)
	return !math.IsNaN(w.recent[0])
}
