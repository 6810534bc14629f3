package detector

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file decides whether a substream (a key, a category value or the whole stream) sends far more rows than usual, in jobs with
// edition.UsualPeaks. It also encodes the state of a substream as a row of the table "rates".

const (
	dayMillis = 24 * 60 * 60 * 1000
	// recentMillis is the time constant of the exponentially decaying count of a substream's recent rows, which measures its rate.
	recentMillis = 10 * 60 * 1000
	// smoothingRows is added to counts of recent rows before they are compared, so that a few rows are no burst.
	smoothingRows = 2
	// Peak rates are recorded per half day, for each key or category value. A half day begins with a row, not at a fixed time of day.
	halfDayMillis = dayMillis / 2
	// The usual peak rate of a key or category value is the mean of its peaks in about the last maxHalfDays half days. A prior with the
	// weight of priorHalfDays half days gives a new one a usual peak too; see usualLevel.
	maxHalfDays, priorHalfDays = 60, 2
)

// activity tracks the row rate of one substream (the rows of a key, of a category value, or of the whole stream), and is stored as a row of
// the table "rates". A substream is in a burst while its count of recent rows is well above its usual peak.
//
// Peaks are averaged as logarithms, so that an earlier attack moves the usual peak little and does not hide the next one. An activity is
// read and written for each input row, so its rounding does not depend on batches.
type activity struct {
	decayedRowCount float64 // all rows of the substream; the count decays with anomalies.memory
	recentRowCount  float64 // measures the current rate: a count of rows that decays with the time constant recentMillis
	lastRowMillis   int64   // event time of the newest row; all times are Unix milliseconds

	halfDayStartMillis     int64   // event time at which the current half day began
	halfDayPeakLogRowCount float64 // the highest count of recent rows in the current half day, on a log scale
	meanPeakLogRowCount    float64 // running mean of the peak log counts of the earlier half days
	halfDaysOfHistory      float64 // number of the half days that have ended, up to maxHalfDays

	// These give the start and the size of the current run of unusually frequent rows. If it turns into a burst, the burst is dated from that
	// start.
	busyPeriodStartMillis, busyPeriodRowCount int64

	incident openIncident
}

// activityLen is the number of values in a row of the table rates that holds an activity.
const activityLen = engine.FadingHead + 1 + activityFloats + 2*activityIntegers

const activityFloats, activityIntegers = 5, 10

// runPosition is the offset at which an encoded activity begins to describe its current run of frequent rows and its open incident. Zeroing
// the values from there on forgets both, and keeps the learned rates.
const runPosition = engine.FadingHead + 1 + activityFloats + 2*2

// storedFields returns the fields that follow the count in a table row, in their order.
func (a *activity) storedFields() ([activityFloats]*float64, [activityIntegers]*int64) {
	in := &a.incident
	return [...]*float64{&a.recentRowCount, &a.halfDayPeakLogRowCount, &a.meanPeakLogRowCount, &a.halfDaysOfHistory, &in.usualPeakRowCount},
		[...]*int64{
			&a.lastRowMillis, &a.halfDayStartMillis, &a.busyPeriodStartMillis, &a.busyPeriodRowCount, &in.id, &in.firstRowMillis,
			&in.lastRowMillis, &in.rowCount, &in.rowCountAtLastAlert, &in.consecutiveNormalRows,
		}
}

// load decodes a row of the table "rates". tick is the current time of the decay clock, and count the row's count decayed to that time.
func (a *activity) load(row []float32, count float64, tick int64) {
	*a = activity{decayedRowCount: count}
	if count == 0 {
		return
	}
	floats, integers := a.storedFields()
	values := row[engine.FadingHead+1:]
	for k, x := range floats {
		*x = float64(values[k])
	}
	for k, n := range integers {
		*n = int64(values[activityFloats+2*k])<<timeBits + int64(values[activityFloats+2*k+1])
	}
	a.recentRowCount *= engine.DecayFactor(tick - engine.DecayTickOf(row)) // apply the slow decay of all counts (anomalies.memory) since the row was stored
}

// store encodes the activity into a row of the table "rates". tick is the time of the decay clock from which the counts will decay.
func (a *activity) store(row []float32, tick int64) {
	setCount(row, a.decayedRowCount, tick)
	floats, integers := a.storedFields()
	values := row[engine.FadingHead+1:]
	for k, x := range floats {
		values[k] = float32(*x)
	}
	for k, n := range integers {
		values[activityFloats+2*k] = float32(*n >> timeBits)
		values[activityFloats+2*k+1] = float32(*n & (1<<timeBits - 1))
	}
}

func levelOfCount(rows float64) float64  { return kernel.Log(1 + rows/smoothingRows) }
func countOfLevel(level float64) float64 { return smoothingRows * (kernel.Exp(level) - 1) }

func millisBetween(a, b int64) int64 { return max(a-b, b-a) }

// count adds a row with event time t. A row that is up to recentMillis late counts as if it had the newest time. An even earlier
// time becomes the substream's newest time, so that one row from a clock far ahead does not make all further rows late.
func (a *activity) count(t int64) {
	switch {
	case a.recentRowCount == 0:
		a.halfDayStartMillis = t
	case t < a.lastRowMillis && a.lastRowMillis-t <= recentMillis:
		t = a.lastRowMillis
	case millisBetween(t, a.halfDayStartMillis) > halfDayMillis:
		a.halfDaysOfHistory = min(a.halfDaysOfHistory+1, maxHalfDays)
		a.meanPeakLogRowCount += (a.halfDayPeakLogRowCount - a.meanPeakLogRowCount) / a.halfDaysOfHistory
		a.halfDayStartMillis, a.halfDayPeakLogRowCount = t, 0
	}
	fade := kernel.Exp(-min(float64(millisBetween(t, a.lastRowMillis))/recentMillis, 100))
	a.recentRowCount = 1 + float64(a.recentRowCount*fade)
	a.lastRowMillis = t
	a.decayedRowCount++
}

// newSubstreamPeakRates gives the mean peak rate, as a log count, that substreams of one kind (such as all keys) reached in their first
// half day. A new substream has no past of its own, and is compared with this mean.
type newSubstreamPeakRates struct {
	substreamCount, sumOfLogPeakCounts float64
}

// usualLevel returns the log count of recent rows that the substream usually reaches at its busiest. It blends the substream's own past peaks
// with a prior, which comes from other new substreams (peers) or from its share of the whole stream (all).
func (a *activity) usualLevel(peers *newSubstreamPeakRates, all *activity) float64 {
	// tiny prevents a division by zero if no other key or category value has had rows.
	const tiny = 0.01
	earlier := max(a.decayedRowCount-a.recentRowCount, 0)
	othersEarlier := max(all.decayedRowCount-all.recentRowCount-earlier, 0)
	othersRecent := max(all.recentRowCount-a.recentRowCount, 0)
	byShare := levelOfCount(earlier * othersRecent / (othersEarlier + tiny))

	prior := max(peers.sumOfLogPeakCounts/max(peers.substreamCount, 1), byShare)
	return (float64(a.halfDaysOfHistory*a.meanPeakLogRowCount) + float64(priorHalfDays*prior)) / (a.halfDaysOfHistory + priorHalfDays)
}

// raisePeak records level, a log count of recent rows, if it is the highest of the current half day. In the substream's first half day, it
// also updates peers, the baseline with which other new substreams are compared.
func (a *activity) raisePeak(level float64, peers *newSubstreamPeakRates) {
	const fade = 1 - 1.0/4096 // the mean peak of new substreams then reflects about the newest 4,096 of them
	rise := max(level-a.halfDayPeakLogRowCount, 0)
	if a.halfDaysOfHistory == 0 {
		if a.halfDayPeakLogRowCount == 0 {
			peers.substreamCount = float64(peers.substreamCount*fade) + 1
			peers.sumOfLogPeakCounts = float64(peers.sumOfLogPeakCounts * fade)
		}
		peers.sumOfLogPeakCounts += rise
	}
	a.halfDayPeakLogRowCount += rise
}

// extendRun adds the newest row to the substream's current run of frequent rows, from whose start a burst is dated. A new run begins after a
// pause, or if the run is slower than twice the usual peak rate. usualRows is the count of recent rows at that peak.
func (a *activity) extendRun(usualRows float64) {
	const alone = 1.5 // a count of recent rows below this means that the substream has paused
	needed := 2 * usualRows * float64(millisBetween(a.lastRowMillis, a.busyPeriodStartMillis)) / recentMillis
	if a.recentRowCount < alone || float64(a.busyPeriodRowCount) < needed {
		a.restartRun()
		return
	}
	a.busyPeriodRowCount++
}

func (a *activity) restartRun() { a.busyPeriodStartMillis, a.busyPeriodRowCount = a.lastRowMillis, 1 }
