package detector

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file reads and writes the rows of the table "rates" for format2_bursts.go. Each table row describes one substream: a category
// value, a key, or the whole stream.

// timeScales holds the two time scales at which rates are measured: a short one for bursts, and a long one for slow attacks. Each is
// the number of seconds in which the count of recent rows falls by the factor e.
var timeScales = [...]float64{5 * 60, 3 * 60 * 60}

// These are the offsets within a row of the table "rates", after the header and the row count with which every table row begins.
const (
	newestTime     = engine.FadingHead + 1 // two values: the time of the substream's last row
	firstTimeScale = newestTime + 2
	rateRowLen     = firstTimeScale + len(timeScales)*timeScaleLen
)

// A row of the table "rates" has one group of values for each time scale. These constants are the offsets within a group. busyPeriodRows,
// busyPeriodSeconds and busyPeriodBins describe the current busy period, which consists of the rows since the rate was last normal.
const (
	recentRows = iota
	recentGap  // seconds between recent rows; it jumps up after a long gap, and falls slowly after short gaps
	dayPeak    // the highest count of recent rows on the day of the last row
	usualPeak  // a moving average of the peaks of earlier days
	busyPeriodRows
	busyPeriodSeconds
	busyPeriodBins // number of the bins of cumulativeLogRatioHistogram in which the busy period is already counted
	timeScaleLen
)

const (
	// The usual peak rate adapts faster upwards than downwards. After each day it moves towards that day's peak by riseShare or fallShare
	// of the distance, on a log scale.
	riseShare, fallShare = 1.0 / 3, 1.0 / 8
	// A rate that stays high for lastingSeconds is a lasting change, not a burst. The day's peak rate then becomes the usual peak rate.
	lastingSeconds = 12 * 60 * 60
)

// rateAtTimeScale describes the rate of a substream's rows at one time scale, including the current row.
type rateAtTimeScale struct {
	recentRowCount, recentSecondsBetweenRows float64
	// cappedRecentRowCount is recentRowCount, capped by a limit that is inversely proportional to recentSecondsBetweenRows. It therefore
	// drops as soon as a burst ends, whereas recentRowCount decays slowly.
	cappedRecentRowCount float64
	usualPeakRowCount    float64
	logRatioToExpected   float64 // ln(cappedRecentRowCount / expected count), or 0 if the rate is not above the expected one

	busyPeriodRowCount, busyPeriodSeconds float64
	histogramBinsAlreadyCounted           int
}

// substreamRates is a working copy of the rates of the current row's key, of one of its category values, or of the whole stream, with that
// row counted. load decodes it from the table "rates", which does not change until store is called.
type substreamRates struct {
	// tableRow is the substream's row of the table "rates". It is nil if the input row has no such substream, or if the table is full.
	tableRow                     []float32
	decayedRowCount              float64 // decayed number of the substream's rows so far, including the current row
	isFirstRowOfDay              bool
	byTimeScale                  [len(timeScales)]rateAtTimeScale
	highestScoringTimeScaleIndex int // index in byTimeScale of the time scale with the highest burst score
	highestBurstScore            float64
}

// load decodes row, the substream's row of the table "rates", and counts one input row with event time t. count is the decayed number of
// the substream's earlier input rows. fade is the factor by which counts have decayed since the table row was written.
func (s *substreamRates) load(row []float32, count, fade float64, t int64) {
	const (
		gapFactor, gapsPerTimeScale = 0.85, 3
		alone                       = 1.5 // a count of recent rows below this means a pause, and a new busy period begins
	)
	*s = substreamRates{tableRow: row, decayedRowCount: count + 1}
	var seconds float64
	if count > 0 { // a substream with earlier rows has a stored time of its last row
		newest := int64(row[newestTime])<<timeBits + int64(row[newestTime+1])
		seconds, s.isFirstRowOfDay = math.Abs(float64(t-newest))/1000, t/dayMillis > newest/dayMillis
	}
	for k, tau := range timeScales {
		p, v := &s.byTimeScale[k], row[firstTimeScale+k*timeScaleLen:]
		p.recentRowCount, p.recentSecondsBetweenRows = 1, tau
		if count > 0 {
			p.recentRowCount += float64(float64(v[recentRows]) * fade * kernel.Exp(-min(seconds/tau, 100)))
			p.recentSecondsBetweenRows = max(min(seconds, tau), float64(gapFactor*float64(v[recentGap])), 1e-9)
			p.usualPeakRowCount = float64(v[usualPeak])
		}
		if p.recentRowCount >= alone {
			p.busyPeriodRowCount = float64(v[busyPeriodRows])
			p.busyPeriodSeconds = float64(v[busyPeriodSeconds]) + seconds
			p.histogramBinsAlreadyCounted = int(min(max(v[busyPeriodBins], 0), logDistanceBins))
		}
		p.cappedRecentRowCount = min(p.recentRowCount, gapsPerTimeScale*tau/p.recentSecondsBetweenRows)
	}
}

// endDay moves the usual peak a part of the way towards the peak of the day that has ended. If atOnce is set and the day's peak is higher,
// the day's peak becomes the usual peak.
func (s *substreamRates) endDay(atOnce bool) {
	for k := range s.byTimeScale {
		p, v := &s.byTimeScale[k], s.tableRow[firstTimeScale+k*timeScaleLen:]
		usual, peak := max(p.usualPeakRowCount, 1), max(float64(v[dayPeak]), 1)
		share := fallShare
		switch {
		case peak > usual && (atOnce || p.busyPeriodSeconds >= lastingSeconds):
			share = 1
		case peak > usual:
			share = riseShare
		}
		p.usualPeakRowCount = usual * kernel.Exp(share*kernel.Log(peak/usual))
	}
}

// earlierRows returns the substream's decayed count of rows, minus the rows that are recent at time scale k or are in the current busy
// period. Leaving these rows out keeps a long burst from raising its own expected count.
func (s *substreamRates) earlierRows(k int) float64 {
	return max(s.decayedRowCount-max(s.byTimeScale[k].recentRowCount, s.byTimeScale[k].busyPeriodRowCount), 0)
}

// expectedByShare returns the count of recent rows that the substream would have if it kept its earlier share of all rows. The rate of the
// other rows shows how busy the stream is now. If there are hardly any other rows, the substream's own rate is used.
func (s *substreamRates) expectedByShare(k int, all *substreamRates) float64 {
	const tiny = 1e-9
	recent, earlier := s.byTimeScale[k].recentRowCount, s.earlierRows(k)
	allRecent := max(all.byTimeScale[k].recentRowCount, recent)
	allEarlier := max(all.decayedRowCount-allRecent-max(s.byTimeScale[k].busyPeriodRowCount-recent, 0), tiny)
	growth := (allRecent - recent + allRecent/allEarlier) / (max(allEarlier-earlier, 0) + 1)
	return (earlier + 1) * growth
}

// compare computes the burst score of time scale k, and keeps it if it is the highest of all time scales so far. The score measures how far
// the count of recent rows exceeds max(expected, allowed). compare also extends the current busy period, or restarts it if the rate is
// normal.
func (s *substreamRates) compare(k int, expected, allowed float64, stats *rateRatioStats) {
	const ordinary, smoothing = 1.25, 2
	p := &s.byTimeScale[k]
	if ratio := (p.cappedRecentRowCount + smoothing) / (max(expected, allowed, 1) + smoothing); ratio > 1 {
		p.logRatioToExpected = kernel.Log(ratio)
	}
	p.busyPeriodRowCount++
	if p.cappedRecentRowCount+smoothing <= ordinary*(max(expected, 1)+smoothing) {
		p.busyPeriodRowCount, p.busyPeriodSeconds, p.histogramBinsAlreadyCounted = 1, 0, 0
	}
	if term := stats.term(p.logRatioToExpected); term > s.highestBurstScore {
		s.highestScoringTimeScaleIndex, s.highestBurstScore = k, term
	}
}

// store writes the updated rates back to the table row. t is the current row's event time, and tick the time of the decay clock.
func (s *substreamRates) store(t, tick int64) {
	const longest = 1e9
	setCount(s.tableRow, s.decayedRowCount, tick)
	s.tableRow[newestTime], s.tableRow[newestTime+1] = float32(t>>timeBits), float32(t&(1<<timeBits-1))
	for k, p := range s.byTimeScale {
		v := s.tableRow[firstTimeScale+k*timeScaleLen:]
		if s.isFirstRowOfDay || s.decayedRowCount == 1 {
			v[dayPeak] = 0
		}
		v[recentRows], v[recentGap], v[usualPeak] = float32(p.recentRowCount), float32(p.recentSecondsBetweenRows), float32(p.usualPeakRowCount)
		v[dayPeak] = max(v[dayPeak], float32(p.cappedRecentRowCount))
		v[busyPeriodRows] = float32(p.busyPeriodRowCount)
		v[busyPeriodSeconds] = float32(min(p.busyPeriodSeconds, longest))
		v[busyPeriodBins] = float32(max(p.histogramBinsAlreadyCounted, binOfLogDistance(p.logRatioToExpected)+1))
	}
}
