package detector

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file reads and writes the rows of the table rates for edition5_bursts.go. Each describes one source of rows: a value of a
// category, a key, or all rows together.

// paces holds the times, in seconds, in which the count of recent rows falls by the factor e: one for bursts, and one for
// slow attacks.
var paces = [...]float64{5 * 60, 3 * 60 * 60}

// The positions in a row of rates, after the count of the source's rows.
const (
	newestTime = engine.FadingHead + 1 // two values: the time of the source's last row
	firstPace  = newestTime + 2
	rateRowLen = firstPace + len(paces)*paceLen
)

// The values of each pace. A run consists of the source's rows since its pace was last ordinary.
const (
	recentRows = iota
	recentGap  // seconds between the last rows; it rises at once and falls slowly
	dayPeak    // the highest count of recent rows on the day of the last row
	usualPeak  // the count of recent rows that earlier days have made usual
	runRows
	runSeconds
	runBins // number of the bins of excess that the run has reached
	paceLen
)

const (
	// A source's usual peak moves towards the peak of each day by these shares of their ratio's logarithm.
	riseShare, fallShare = 1.0 / 3, 1.0 / 8
	// A run of lastingSeconds is a change and no longer a burst.
	lastingSeconds = 12 * 60 * 60
)

// pace is the state of a source at one pace, with the current row counted.
type pace struct {
	recent, gap float64
	// sustained is recent, or less if the last gaps are too long for so many rows. It drops as soon as a burst has ended.
	sustained float64
	usual     float64
	excess    float64

	runRows, runSeconds float64
	runBins             int
}

// source is the state of one source of the current row.
type source struct {
	row     []float32 // nil if the row has no such source
	rows    float64   // with the current row
	newDay  bool
	paces   [len(paces)]pace
	largest int // the pace with the largest term
	term    float64
}

// load reads the source's row of rates, and counts a row at time t. count is the number of its earlier rows, and fade the factor
// by which that count has faded since the row was written.
func (s *source) load(row []float32, count, fade float64, t int64) {
	const (
		gapFactor, gapsPerPace = 0.85, 3
		alone                  = 1.5 // a row with a lower count of recent rows begins a run
	)
	*s = source{row: row, rows: count + 1}
	var seconds float64
	if count > 0 { // a row out of time order counts as if it were as much later, so a wrong clock leaves no trace
		newest := int64(row[newestTime])<<timeBits + int64(row[newestTime+1])
		seconds, s.newDay = math.Abs(float64(t-newest))/1000, t/dayMillis > newest/dayMillis
	}
	for k, tau := range paces {
		p, v := &s.paces[k], row[firstPace+k*paceLen:]
		p.recent, p.gap = 1, tau
		if count > 0 {
			p.recent += float64(float64(v[recentRows]) * fade * kernel.Exp(-min(seconds/tau, 100)))
			p.gap = max(min(seconds, tau), float64(gapFactor*float64(v[recentGap])), 1e-9)
			p.usual = float64(v[usualPeak])
		}
		if p.recent >= alone {
			p.runRows, p.runSeconds, p.runBins = float64(v[runRows]), float64(v[runSeconds])+seconds, int(min(max(v[runBins], 0), excessBins))
		}
		p.sustained = min(p.recent, gapsPerPace*tau/p.gap)
	}
}

// endDay moves the usual peak towards the peak of the day that has ended. If atOnce is set, a higher peak replaces it.
func (s *source) endDay(atOnce bool) {
	for k := range s.paces {
		p, v := &s.paces[k], s.row[firstPace+k*paceLen:]
		usual, peak := max(p.usual, 1), max(float64(v[dayPeak]), 1)
		share := fallShare
		switch {
		case peak > usual && (atOnce || p.runSeconds >= lastingSeconds):
			share = 1
		case peak > usual:
			share = riseShare
		}
		p.usual = usual * kernel.Exp(share*kernel.Log(peak/usual))
	}
}

// earlierRows returns the number of the source's rows before its recent rows and its run. A lasting burst would otherwise explain itself.
func (s *source) earlierRows(k int) float64 {
	return max(s.rows-max(s.paces[k].recent, s.paces[k].runRows), 0)
}

// expectedByShare returns the count of recent rows that the source would have if it kept its share of all rows. The pace of the
// other rows shows how busy the time is. If there are hardly any, the source's own pace shows it.
func (s *source) expectedByShare(k int, all *source) float64 {
	const tiny = 1e-9
	recent, earlier := s.paces[k].recent, s.earlierRows(k)
	allRecent := max(all.paces[k].recent, recent)
	allEarlier := max(all.rows-allRecent-max(s.paces[k].runRows-recent, 0), tiny)
	growth := (allRecent - recent + allRecent/allEarlier) / (max(allEarlier-earlier, 0) + 1)
	return (earlier + 1) * growth
}

// compare sets the excess of one pace over the expected count, or over the allowed count if that is higher. It extends or ends the run.
func (s *source) compare(k int, expected, allowed float64, kind *paceState) {
	const ordinary, smoothing = 1.25, 2
	p := &s.paces[k]
	if ratio := (p.sustained + smoothing) / (max(expected, allowed, 1) + smoothing); ratio > 1 {
		p.excess = kernel.Log(ratio)
	}
	p.runRows++
	if p.sustained+smoothing <= ordinary*(max(expected, 1)+smoothing) {
		p.runRows, p.runSeconds, p.runBins = 1, 0, 0
	}
	if term := kind.term(p.excess); term > s.term {
		s.largest, s.term = k, term
	}
}

// store writes the source's row, with the current row counted.
func (s *source) store(t, tick int64) {
	const longest = 1e9
	setCount(s.row, s.rows, tick)
	s.row[newestTime], s.row[newestTime+1] = float32(t>>timeBits), float32(t&(1<<timeBits-1))
	for k, p := range s.paces {
		v := s.row[firstPace+k*paceLen:]
		if s.newDay || s.rows == 1 {
			v[dayPeak] = 0
		}
		v[recentRows], v[recentGap], v[usualPeak] = float32(p.recent), float32(p.gap), float32(p.usual)
		v[dayPeak] = max(v[dayPeak], float32(p.sustained))
		v[runRows], v[runSeconds], v[runBins] = float32(p.runRows), float32(min(p.runSeconds, longest)), float32(max(p.runBins, binOfExcess(p.excess)+1))
	}
}
