package detector

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file decides whether a substream (a key, a category value or the whole stream) sends far more rows than usual. It also encodes the
// state of a substream as a row of the table "rates". Jobs use it from format 3 on.

const (
	dayMillis = 24 * 60 * 60 * 1000
	// recentMillis is the time constant of the exponentially decaying count of a substream's recent rows, which measures its rate.
	recentMillis = 10 * 60 * 1000
	// smoothingRows is added to counts of recent rows before they are compared, so that a few rows are no burst.
	smoothingRows = 2
	// halfDayMillis is the length of the window, called a half day, in which a substream's peak rate is measured. Each window begins with a
	// row of the substream, not at a fixed time of day.
	halfDayMillis = dayMillis / 2
	// A substream's usual peak rate is the mean of its peak rates in about the last maxHalfDays 12-hour windows. The mean includes a prior
	// that weighs as much as priorHalfDays windows, so it is defined even for a new substream; see usualPeakLogRate.
	maxHalfDays, priorHalfDays = 60, 2
)

// activity tracks the row rate of one substream (the rows of a key, of a category value, or of the whole stream), and is stored as a row of
// the table "rates". A substream is in a burst while its rate is well above its usual peak rate.
//
// Peaks are averaged as log rates, ln(1 + recentRowCount / smoothingRows). An earlier attack therefore moves the usual peak little, and
// does not hide the next attack.
//
// An activity is loaded and stored again for each input row. Its values are thus rounded to float32 at the same points, however the rows
// are split into batches.
type activity struct {
	decayedRowCount float64 // number of the substream's rows so far; it decays with the half-life anomalies.memory
	lastRowMillis   int64   // event time of the newest row; all times are Unix milliseconds

	halfDayStartMillis int64   // event time at which the current 12-hour window (half day) began
	halfDaysOfHistory  float64 // number of the 12-hour windows that have ended, up to maxHalfDays

	rate            // measured over recentMillis
	short shortRate // measured over shortMillis; stored only in format 4
	// These parts of recentRowCount serve shared_incidents.go. They count the rows that have joined the incident of a shared value, and the
	// rows whose key, or another finer substream, was above its usual peak.
	sharedRowCount, raisedRowCount float64

	// A busy period is a stretch of unusually frequent rows. These fields hold the start time and the row count of the current busy period.
	// If it grows into a burst, its start time is reported as the start of the burst.
	busyPeriodStartMillis, busyPeriodRowCount int64

	incident openIncident
}

// rate holds a substream's current and past rates on one time scale.
type rate struct {
	recentRowCount     float64 // measures the current rate: a count of rows that decays exponentially
	halfDayPeakLogRate float64 // the highest log rate in the current 12-hour window
	meanPeakLogRate    float64 // running mean of the highest log rates of the earlier 12-hour windows
}

// endHalfDay adds the peak of the 12-hour window that has ended to the mean of the peaks. The mean then covers halfDays windows.
func (r *rate) endHalfDay(halfDays float64) {
	r.meanPeakLogRate += (r.halfDayPeakLogRate - r.meanPeakLogRate) / halfDays
	r.halfDayPeakLogRate = 0
}

// activityLen is the number of values in a row of the table rates that holds an activity. In format 4, the row has
// extraFloats more.
const activityLen = engine.FadingHead + 1 + activityFloats + 2*activityIntegers

const activityFloats, activityIntegers, extraFloats = 5, 10, 6

// busyPeriodLen is the number of values at the end of an encoded activity that hold the busy period and the open incident. Zeroing them
// resets the busy period and the incident, and keeps the learned rates.
const busyPeriodLen = 2 * (activityIntegers - 2)

// storedFields returns pointers to the fields that a table row stores after decayedRowCount and the extraFields, in their stored order.
func (a *activity) storedFields() ([activityFloats]*float64, [activityIntegers]*int64) {
	in := &a.incident
	return [...]*float64{&a.recentRowCount, &a.halfDayPeakLogRate, &a.meanPeakLogRate, &a.halfDaysOfHistory, &in.usualPeakRowCount},
		[...]*int64{
			&a.lastRowMillis, &a.halfDayStartMillis, &a.busyPeriodStartMillis, &a.busyPeriodRowCount, &in.id, &in.firstRowMillis,
			&in.lastRowMillis, &in.rowCount, &in.rowCountAtLastAlert, &in.consecutiveNormalRows,
		}
}

// extraFields returns pointers to the fields that a longer table row stores directly after decayedRowCount.
func (a *activity) extraFields() [extraFloats]*float64 {
	r := &a.short
	return [...]*float64{&r.recentRowCount, &r.halfDayPeakLogRate, &r.meanPeakLogRate, &r.passedPeakLogRate, &a.sharedRowCount, &a.raisedRowCount}
}

// load decodes a row of the table "rates" into a. tick is the current time of the decay clock. count is the value for decayedRowCount,
// which the caller has already decayed to that time.
func (a *activity) load(row []float32, count float64, tick int64) {
	*a = activity{decayedRowCount: count}
	if count == 0 {
		return
	}
	floats, integers := a.storedFields()
	values := row[engine.FadingHead+1:]
	if len(row) > activityLen {
		for k, x := range a.extraFields() {
			*x = float64(values[k])
		}
		values = values[extraFloats:]
	}
	for k, x := range floats {
		*x = float64(values[k])
	}
	for k, n := range integers {
		*n = loadInteger(values[activityFloats+2*k:])
	}
	// Apply the slow decay (anomalies.memory) that all counts have undergone since the table row was stored.
	fade := engine.DecayFactor(tick - engine.DecayTickOf(row))
	a.recentRowCount *= fade
	a.short.recentRowCount *= fade
	a.sharedRowCount *= fade
	a.raisedRowCount *= fade
}

// store encodes the activity into a row of the table "rates". tick is the time of the decay clock from which the counts will decay.
func (a *activity) store(row []float32, tick int64) {
	setCount(row, a.decayedRowCount, tick)
	floats, integers := a.storedFields()
	values := row[engine.FadingHead+1:]
	if len(row) > activityLen {
		for k, x := range a.extraFields() {
			values[k] = float32(*x)
		}
		values = values[extraFloats:]
	}
	for k, x := range floats {
		values[k] = float32(*x)
	}
	for k, n := range integers {
		storeInteger(values[activityFloats+2*k:], *n)
	}
}

// loadInteger and storeInteger convert between an integer and the first two of values; see timeBits.
func loadInteger(values []float32) int64 { return int64(values[0])<<timeBits + int64(values[1]) }

func storeInteger(values []float32, n int64) {
	values[0] = float32(n >> timeBits)
	values[1] = float32(n & (1<<timeBits - 1))
}

func logRateOfCount(rows float64) float64    { return kernel.Log(1 + rows/smoothingRows) }
func countOfLogRate(logRate float64) float64 { return smoothingRows * (kernel.Exp(logRate) - 1) }

func millisBetween(a, b int64) int64 { return max(a-b, b-a) }

// count adds an input row with event time t to the substream's counts.
//
// If t is at most recentMillis before lastRowMillis, the row is counted as if its time were lastRowMillis. If t is even earlier,
// lastRowMillis moves back to t. Otherwise one timestamp far in the future would make all further rows look late.
func (a *activity) count(t int64) {
	a.short.count(t - a.lastRowMillis)
	switch {
	case a.recentRowCount == 0:
		a.halfDayStartMillis = t
	case t < a.lastRowMillis && a.lastRowMillis-t <= recentMillis:
		t = a.lastRowMillis
	case millisBetween(t, a.halfDayStartMillis) > halfDayMillis:
		a.halfDaysOfHistory = min(a.halfDaysOfHistory+1, maxHalfDays)
		a.halfDayStartMillis = t
		a.endHalfDay(a.halfDaysOfHistory)
		a.short.endHalfDay(a.halfDaysOfHistory)
	}
	fade := kernel.Exp(-min(float64(millisBetween(t, a.lastRowMillis))/recentMillis, 100))
	a.recentRowCount = 1 + float64(a.recentRowCount*fade)
	a.sharedRowCount = float64(a.sharedRowCount * fade)
	a.raisedRowCount = float64(a.raisedRowCount * fade)
	a.lastRowMillis = t
	a.decayedRowCount++
}

// newSubstreamPeakRates tracks the mean of the peak log rates that the substreams of one column (such as all keys) reached in their first
// 12 hours. A new substream has no history, so its rate is compared with this mean.
type newSubstreamPeakRates struct {
	substreamCount, sumOfPeakLogRates float64
}

// expectedRowCount returns the count of recent rows that the substream would have if it kept its earlier ratio to the other rows of the
// whole stream (all).
func (a *activity) expectedRowCount(all *activity) float64 {
	// tiny prevents a division by zero if no other key or category value has had rows.
	const tiny = 0.01
	earlier := max(a.decayedRowCount-a.recentRowCount, 0)
	othersEarlier := max(all.decayedRowCount-all.recentRowCount-earlier, 0)
	othersRecent := max(all.recentRowCount-a.recentRowCount, 0)
	return earlier * othersRecent / (othersEarlier + tiny)
}

// earlierShare returns the substream's share of those rows of the whole stream (all) that are not recent.
func (a *activity) earlierShare(all *activity) float64 {
	earlier := max(a.decayedRowCount-a.recentRowCount, 0)
	if earlier == 0 {
		return 0
	}
	return earlier / max(all.decayedRowCount-all.recentRowCount, earlier)
}

// usualPeakLogRate returns the log rate that the substream usually reaches at its busiest, on the time scale of its rate r. The result is a
// weighted mean of the substream's past peaks and a prior. The prior is the larger of two estimates: the mean peak of new substreams
// (peers), and the count of recent rows that the substream's share of the stream explains (expected).
func (a *activity) usualPeakLogRate(r *rate, peers *newSubstreamPeakRates, expected float64) float64 {
	prior := max(peers.sumOfPeakLogRates/max(peers.substreamCount, 1), logRateOfCount(expected))
	return (float64(a.halfDaysOfHistory*r.meanPeakLogRate) + float64(priorHalfDays*prior)) / (a.halfDaysOfHistory + priorHalfDays)
}

// raisePeak raises the peak of the substream's rate r in the current 12-hour window to logRate, if that is higher. During the
// substream's first window, it also adds the rise to peers, the mean peak with which new substreams are compared.
func (a *activity) raisePeak(r *rate, logRate float64, peers *newSubstreamPeakRates) {
	const fade = 1 - 1.0/4096 // the mean peak of new substreams then reflects about the newest 4,096 of them
	rise := max(logRate-r.halfDayPeakLogRate, 0)
	if a.halfDaysOfHistory == 0 {
		if r.halfDayPeakLogRate == 0 {
			peers.substreamCount = float64(peers.substreamCount*fade) + 1
			peers.sumOfPeakLogRates = float64(peers.sumOfPeakLogRates * fade)
		}
		peers.sumOfPeakLogRates += rise
	}
	r.halfDayPeakLogRate += rise
}

// extendBusyPeriod adds the newest row to the substream's busy period, its current stretch of frequent rows. It starts a new busy period
// instead if the substream has paused, or if the period's mean rate is below twice the usual peak rate. usualRows is the usual peak rate,
// as a count of recent rows.
func (a *activity) extendBusyPeriod(usualRows float64) {
	const alone = 1.5 // a count of recent rows below this means that the substream has paused
	needed := 2 * usualRows * float64(millisBetween(a.lastRowMillis, a.busyPeriodStartMillis)) / recentMillis
	if a.recentRowCount < alone || float64(a.busyPeriodRowCount) < needed {
		a.restartBusyPeriod()
		return
	}
	a.busyPeriodRowCount++
}

func (a *activity) restartBusyPeriod() {
	a.busyPeriodStartMillis, a.busyPeriodRowCount = a.lastRowMillis, 1
}
