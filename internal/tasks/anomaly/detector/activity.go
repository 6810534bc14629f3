package detector

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file has the rule for bursts of edition.UsualPeaks, and the rows of the table rates that it needs.

const (
	dayMillis = 24 * 60 * 60 * 1000
	// The count of recent rows falls by the factor e in recentMillis.
	recentMillis = 10 * 60 * 1000
	// smoothingRows is added to counts of recent rows before they are compared, so that a few rows are no burst.
	smoothingRows = 2
	// A stretch lasts for stretchMillis from a row of the source.
	stretchMillis = dayMillis / 2
	// A usual peak is the mean over about maxStretches stretches of the source, and priorStretches first stretches of its peers.
	maxStretches, priorStretches = 60, 2
)

// activity is the state of one source of rows: a key, a value of a category, or the whole stream. It is one row of the table
// rates. A source is in a burst while its count of recent rows is well above its usual peak.
//
// A level is the logarithm of a count (levelOfCount). The usual peak is a mean of levels, so that an earlier attack moves it
// little and does not hide the next one. An activity is read and written for each row, so its rounding does not depend on batches.
type activity struct {
	rows       float64 // all rows, which fade with the job's memory
	recentRows float64
	lastTime   int64 // event time of the newest row; all times are Unix milliseconds

	stretchStart int64
	stretchPeak  float64 // the highest level of the current stretch
	meanPeak     float64 // the mean peak of the ended stretches
	stretches    float64 // number of the ended stretches, up to maxStretches

	// A run consists of the rows since the source's pace was last usual. It gives a burst its start.
	runStart, runRows int64

	incident openIncident
}

// activityLen is the length of a row of rates that holds an activity.
const activityLen = engine.FadingHead + 1 + activityFloats + 2*activityIntegers

const activityFloats, activityIntegers = 5, 10

// runPosition is the position of runStart in such a row. Zeros from there on mean no run and no incident.
const runPosition = engine.FadingHead + 1 + activityFloats + 2*2

// storedFields returns the fields that follow the count in a table row, in their order.
func (a *activity) storedFields() ([activityFloats]*float64, [activityIntegers]*int64) {
	in := &a.incident
	return [...]*float64{&a.recentRows, &a.stretchPeak, &a.meanPeak, &a.stretches, &in.usualRows},
		[...]*int64{&a.lastTime, &a.stretchStart, &a.runStart, &a.runRows, &in.id, &in.start, &in.end, &in.rows, &in.rowsAtAlert, &in.quietRows}
}

// load reads a table row whose count is the given one at the given tick.
func (a *activity) load(row []float32, count float64, tick int64) {
	*a = activity{rows: count}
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
	a.recentRows *= engine.DecayFactor(tick - engine.DecayTickOf(row)) // they are a part of rows
}

// store writes a table row as of a tick.
func (a *activity) store(row []float32, tick int64) {
	setCount(row, a.rows, tick)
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

// count adds a row at time t. A slightly late row counts as if it had the newest time. After any other step back, the time
// continues from t, so that a wrong clock does not stop it.
func (a *activity) count(t int64) {
	switch {
	case a.recentRows == 0:
		a.stretchStart = t
	case t < a.lastTime && a.lastTime-t <= recentMillis:
		t = a.lastTime
	case millisBetween(t, a.stretchStart) > stretchMillis:
		a.stretches = min(a.stretches+1, maxStretches)
		a.meanPeak += (a.stretchPeak - a.meanPeak) / a.stretches
		a.stretchStart, a.stretchPeak = t, 0
	}
	fade := kernel.Exp(-min(float64(millisBetween(t, a.lastTime))/recentMillis, 100))
	a.recentRows = 1 + float64(a.recentRows*fade)
	a.lastTime = t
	a.rows++
}

// firstStretches describes the first stretches of the sources of one kind. A new source is compared with their mean peak.
type firstStretches struct {
	count, sumOfPeaks float64
}

// usualLevel returns the level of the source's usual peak. all is the activity of all rows.
func (a *activity) usualLevel(peers *firstStretches, all *activity) float64 {
	// A source that is much busier than its peers from the start is compared with its own share of the earlier rows.
	const tiny = 0.01
	earlier := max(a.rows-a.recentRows, 0)
	othersEarlier := max(all.rows-all.recentRows-earlier, 0)
	othersRecent := max(all.recentRows-a.recentRows, 0)
	byShare := levelOfCount(earlier * othersRecent / (othersEarlier + tiny))

	prior := max(peers.sumOfPeaks/max(peers.count, 1), byShare)
	return (float64(a.stretches*a.meanPeak) + float64(priorStretches*prior)) / (a.stretches + priorStretches)
}

// raisePeak adds the level of the newest row to the peaks of the source and its peers.
func (a *activity) raisePeak(level float64, peers *firstStretches) {
	const fade = 1 - 1.0/4096 // the peers are about so many of the newest sources
	rise := max(level-a.stretchPeak, 0)
	if a.stretches == 0 {
		if a.stretchPeak == 0 {
			peers.count = float64(peers.count*fade) + 1
			peers.sumOfPeaks = float64(peers.sumOfPeaks * fade)
		}
		peers.sumOfPeaks += rise
	}
	a.stretchPeak += rise
}

// extendRun adds the newest row to the run. The run begins anew after a pause, or if its rows have come at less than twice the
// pace of the usual peak.
func (a *activity) extendRun(usualRows float64) {
	const alone = 1.5 // the count of recent rows is lower after a pause
	needed := 2 * usualRows * float64(millisBetween(a.lastTime, a.runStart)) / recentMillis
	if a.recentRows < alone || float64(a.runRows) < needed {
		a.restartRun()
		return
	}
	a.runRows++
}

func (a *activity) restartRun() { a.runStart, a.runRows = a.lastTime, 1 }
