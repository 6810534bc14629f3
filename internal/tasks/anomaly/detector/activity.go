package detector

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file decides whether a source of rows (a key, a category value or the whole stream) sends far more rows than usual, in jobs with
// edition.UsualPeaks. It also encodes the state of a source as a row of the table "rates".

const (
	dayMillis = 24 * 60 * 60 * 1000
	// recentMillis is the time constant of the exponentially decaying count of a source's recent rows, which measures its rate.
	recentMillis = 10 * 60 * 1000
	// smoothingRows is added to counts of recent rows before they are compared, so that a few rows are no burst.
	smoothingRows = 2
	// The highest rate of each key or category value is recorded per period of halfDayMillis (in the design, a stretch). A period begins
	// with a row, not at a fixed time of day.
	halfDayMillis = dayMillis / 2
	// The usual peak rate of a key or category value is the mean of its peaks in about the last maxHalfDays half days. A prior with the
	// weight of priorHalfDays half days gives a new one a usual peak too; see usualLevel.
	maxHalfDays, priorHalfDays = 60, 2
)

// activity is the state of one source of rows: a key, a value of a category, or the whole stream. It is one row of the table
// rates. A source is in a burst while its count of recent rows is well above its usual peak.
//
// A level is the logarithm of a count (levelOfCount). The usual peak is a mean of levels, so that an earlier attack moves it
// little and does not hide the next one. An activity is read and written for each row, so its rounding does not depend on batches.
type activity struct {
	decayedRowCount float64 // all rows of the source; the count decays with anomalies.memory
	recentRowCount  float64 // the same rows, in a count that falls by the factor e in recentMillis
	lastRowMillis   int64   // event time of the newest row; all times are Unix milliseconds

	halfDayStartMillis  int64   // event time at which the current half day began
	halfDayPeakLogCount float64 // the highest value of ln(1 + recentRowCount/smoothingRows) in the current half day
	meanPeakLogCount    float64 // running mean of the peak log counts of the earlier half days
	endedHalfDays       float64 // number of the half days that have ended, up to maxHalfDays

	// A busy run consists of the source's rows since it last paused or had a usual rate. If a burst follows, it is dated from
	// the start of that run.
	busyRunStartMillis, busyRunRowCount int64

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
	return [...]*float64{&a.recentRowCount, &a.halfDayPeakLogCount, &a.meanPeakLogCount, &a.endedHalfDays, &in.usualPeakRowCount},
		[...]*int64{
			&a.lastRowMillis, &a.halfDayStartMillis, &a.busyRunStartMillis, &a.busyRunRowCount, &in.id, &in.firstRowMillis,
			&in.lastRowMillis, &in.rowCount, &in.rowCountAtLastAlert, &in.ordinaryRowsSinceLastRow,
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
	a.recentRowCount *= engine.DecayFactor(tick - engine.DecayTickOf(row)) // it decays along with decayedRowCount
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
// time becomes the source's newest time, so that one row from a clock far ahead does not make all further rows late.
func (a *activity) count(t int64) {
	switch {
	case a.recentRowCount == 0:
		a.halfDayStartMillis = t
	case t < a.lastRowMillis && a.lastRowMillis-t <= recentMillis:
		t = a.lastRowMillis
	case millisBetween(t, a.halfDayStartMillis) > halfDayMillis:
		a.endedHalfDays = min(a.endedHalfDays+1, maxHalfDays)
		a.meanPeakLogCount += (a.halfDayPeakLogCount - a.meanPeakLogCount) / a.endedHalfDays
		a.halfDayStartMillis, a.halfDayPeakLogCount = t, 0
	}
	fade := kernel.Exp(-min(float64(millisBetween(t, a.lastRowMillis))/recentMillis, 100))
	a.recentRowCount = 1 + float64(a.recentRowCount*fade)
	a.lastRowMillis = t
	a.decayedRowCount++
}

// newSourcePeaks gives the mean peak rate, as a log count, that sources of one kind (such as all keys) reached in their first half day. A
// new source has no past of its own, and is compared with this mean.
type newSourcePeaks struct {
	sourceCount, sumOfPeaks float64
}

// usualLevel returns the log count of recent rows that the source usually reaches at its busiest. It blends the source's own past peaks
// with a prior, which comes from other new sources (peers) or from its share of the whole stream (all).
func (a *activity) usualLevel(peers *newSourcePeaks, all *activity) float64 {
	// A source that is much busier than its peers from the start is compared with its own share of the earlier rows.
	const tiny = 0.01
	earlier := max(a.decayedRowCount-a.recentRowCount, 0)
	othersEarlier := max(all.decayedRowCount-all.recentRowCount-earlier, 0)
	othersRecent := max(all.recentRowCount-a.recentRowCount, 0)
	byShare := levelOfCount(earlier * othersRecent / (othersEarlier + tiny))

	prior := max(peers.sumOfPeaks/max(peers.sourceCount, 1), byShare)
	return (float64(a.endedHalfDays*a.meanPeakLogCount) + float64(priorHalfDays*prior)) / (a.endedHalfDays + priorHalfDays)
}

// raisePeak records level, a log count of recent rows, if it is the highest of the current half day. In the source's first half day, it
// also updates peers, the baseline with which other new sources are compared.
func (a *activity) raisePeak(level float64, peers *newSourcePeaks) {
	const fade = 1 - 1.0/4096 // peers then reflects about the 4,096 newest sources
	rise := max(level-a.halfDayPeakLogCount, 0)
	if a.endedHalfDays == 0 {
		if a.halfDayPeakLogCount == 0 {
			peers.sourceCount = float64(peers.sourceCount*fade) + 1
			peers.sumOfPeaks = float64(peers.sumOfPeaks * fade)
		}
		peers.sumOfPeaks += rise
	}
	a.halfDayPeakLogCount += rise
}

// extendRun adds the newest row to the source's current run of frequent rows, from whose start a burst is dated. A new run begins after a
// pause, or if the run is slower than twice the usual peak rate. usualRows is the count of recent rows at that peak.
func (a *activity) extendRun(usualRows float64) {
	const alone = 1.5 // a count of recent rows below this means that the source has paused
	needed := 2 * usualRows * float64(millisBetween(a.lastRowMillis, a.busyRunStartMillis)) / recentMillis
	if a.recentRowCount < alone || float64(a.busyRunRowCount) < needed {
		a.restartRun()
		return
	}
	a.busyRunRowCount++
}

func (a *activity) restartRun() { a.busyRunStartMillis, a.busyRunRowCount = a.lastRowMillis, 1 }
