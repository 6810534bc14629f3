package series

import (
	"math"
	"math/bits"

	"github.com/tidemill/tidemill"
)

// This file lets a short-range forecast use its series' newest labels. Normally the inputs of a forecast, such as the simple forecasts,
// come from labels that are at least one forecast horizon old. From edition 6 on, a row that is less than a horizon after the newest label
// also gets the same inputs computed from all labels up to that one. These extra inputs are called near columns. The number of time steps
// from that label to the row is called the distance.

const (
	// Distance is the index of the summary column that tells how many time steps a row is ahead of its series' newest label. A negative
	// number there marks a training row: the model learns from its newest labels, but scores it without them.
	Distance = IdleSteps
	// maxDistance limits how many labels a forecast reads. A row that is more than this many time steps after its series' newest label is
	// forecast only from labels that are at least one horizon old.
	maxDistance = 511
)

// addNearColumns appends a copy of each column name with the prefix "near.". Those columns let a short-range forecast use the series'
// newest labels. It sets l.nearest to the most steps ahead for which they are computed, and adds nothing if the horizon is one step.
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

// DistanceClass groups forecasts by how many steps ahead they are, so that similar ones can be learned together. It returns the index of
// the bucket for distance steps. The buckets are 1, 2, 3, 4-5, 6-7, 8-11, 12-15, and so on.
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

// HorizonSteps returns the horizon in steps: the usual distance from the newest label that a forecast may use to the forecast row.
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

// ForecastNear computes the inputs for a short-range forecast: it writes to dst the row's simple forecasts and their summary, using only
// labels that are at least distance steps before the row. It reports false, and writes nothing, if none of these labels is newer than
// at.Origin, the last step that a forecast a whole horizon ahead may read.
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
