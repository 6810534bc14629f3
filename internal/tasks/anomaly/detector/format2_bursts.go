package detector

import (
	"math"
	"time"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file finds bursts in jobs of format 2. A substream (a key, a category value or the whole
// stream) is in a burst if it has many more recent rows than its own past and the current rate of the other rows predict.

const (
	// A substream is in a burst only if its log ratio, ln(actual rows / expected rows), is above minBurstLogRatio and is also rare. A log
	// ratio is rare if the number of earlier busy periods (stretches of frequent rows) that reached it is at most
	//
	//	(all earlier busy periods) / ordinaryBusyPeriods + spareBusyPeriods
	//
	// spareBusyPeriods keeps the first few attacks from making further attacks look normal.
	ordinaryBusyPeriods, spareBusyPeriods, minBurstLogRatio = 100, 3, math.Ln2
	// These constants turn the size of a burst into a score. If ln(actual rows / expected rows) exceeds its normal maximum by x, the score
	// is max(gentleSlope × x, steepSlope × (x − steepFrom)). A small burst thus scores little, and a large burst much.
	gentleSlope, steepSlope, steepFrom = 2, 14, 0.7
	// A burst scores lower if similar bursts were common. An earlier busy period is similar if its log ratio reached the burst's log ratio
	// minus nearLogRatio. The burst's score is divided by a number between 1 and 1 + commonDiscount:
	//
	//	1 + commonDiscount × similar periods / (similar periods + spareBusyPeriods + all periods / commonBusyPeriods)
	nearLogRatio, commonDiscount, commonBusyPeriods = 0.5, 1.5, 5000

	// A long burst must not raise endless alerts, so after loudRows rows the score that it adds falls towards quietTerm.
	loudRows, quietTerm = 256, 2.5

	// A key or category value is expected to have at least typicalShare times as many recent rows as a typical value of its column.
	typicalShare = 0.5
	// The usual rate of a new key or category value is unknown, so up to 1 + newSubstreamRows recent rows are accepted as normal for it.
	// The allowance of newSubstreamRows shrinks as the key or value gains history, and is halved at knownRows earlier rows. The allowance
	// is 0 in a column that has had no bursts.
	newSubstreamRows, knownRows = 2, 10
	// A new job has not yet seen how rates vary over the day and the week, so it multiplies expected row counts by youngFactor. For a key
	// or a category value, the full factor applies on the job's first day. For the whole stream, it applies during the first week.
	youngFactor = 4
)

// columnRateStats holds the rate statistics that all values of one column share, such as all keys or all status codes.
type columnRateStats struct {
	byTimeScale [len(timeScales)]rateRatioStats
	// distinctValueCount estimates the number of distinct values of the key or category. A burst is attributed to the column with the most
	// distinct values, such as the address rather than the status code.
	distinctValueCount float64
}

// rateRatioStats records how far the row rates of one column's values ordinarily rise above their expected rates, at one time scale.
type rateRatioStats struct {
	// cumulativeLogRatioHistogram counts, for each bin of ln(actual rows / expected rows), the busy periods that reached that bin or a
	// higher one. Element 0 is thus the count of all busy periods.
	cumulativeLogRatioHistogram [logDistanceBins]float64
	// maxNormalLogRateRatio is the highest ln(actual rows / expected rows) that is still normal.
	maxNormalLogRateRatio float64
	// typicalRecentRows estimates how many recent rows a typical value of the column has. Only rows outside bursts contribute to it.
	typicalRecentRows harmonicMean
}

// harmonicMean holds the running sums of a harmonic mean, which is valueCount / sumOfReciprocals.
type harmonicMean struct {
	valueCount, sumOfReciprocals float64
}

// term returns the score that a burst adds, given its excess, ln(recent rows / expected rows). It is 0 if such an excess is common.
func (p *rateRatioStats) term(logRatio float64) float64 {
	beyond := logRatio - max(p.maxNormalLogRateRatio, minBurstLogRatio)
	if beyond <= 0 {
		return 0
	}
	others := max(p.cumulativeLogRatioHistogram[binOfLogDistance(logRatio-nearLogRatio)]-1, 0)
	return max(gentleSlope*beyond, steepSlope*(beyond-steepFrom)) / (1 + commonDiscount*others/(others+spareBusyPeriods+p.cumulativeLogRatioHistogram[0]/commonBusyPeriods))
}

// allowedForNewSubstream returns the number of recent rows that a key or category value may always have without being in a burst. earlier
// is its number of earlier rows. The result is higher if earlier is small, because the usual rate is then not yet known.
func (p *rateRatioStats) allowedForNewSubstream(earlier float64) float64 {
	others := max(p.cumulativeLogRatioHistogram[binOfLogDistance(minBurstLogRatio+nearLogRatio)]-1, 0)
	return 1 + newSubstreamRows*others/(others+1)/(1+earlier/knownRows)
}

// namesBetter reports whether column c has had more distinct values than column other. If so, a burst in both columns is attributed to c.
func (b *burstState) namesBetter(c, other int) bool {
	return c != anyRow && (other == anyRow || b.rateStatsByColumn[c].distinctValueCount > b.rateStatsByColumn[other].distinctValueCount)
}

// endBlock runs every blockRows rows. It decays the rate statistics of each column, and recomputes how far a rate may exceed its expected
// value without being a burst.
func (b *burstState) endBlock() {
	const fade = 1 - 1.0/(1<<14) // the counts halve in about 700,000 rows
	for c := range b.rateStatsByColumn {
		for k := range timeScales {
			p := &b.rateStatsByColumn[c].byTimeScale[k]
			scaleCounts(p.cumulativeLogRatioHistogram[:], fade)
			p.typicalRecentRows.valueCount *= fade
			p.typicalRecentRows.sumOfReciprocals *= fade
			p.maxNormalLogRateRatio = 0
			for _, busyPeriods := range p.cumulativeLogRatioHistogram[1:] {
				if busyPeriods > p.cumulativeLogRatioHistogram[0]/ordinaryBusyPeriods+spareBusyPeriods {
					p.maxNormalLogRateRatio += logDistanceBinWidth
				}
			}
		}
	}
}

// burst describes the burst that a row is in. It is zero for other rows.
type burst struct {
	addedScore     float64 // the amount that the burst adds to the row's score
	substreamIndex int     // index in burstFinder.substreamsByColumn of the key or value to which the burst is attributed
	rowCount       int64
	timeSinceStart time.Duration
	// causeIsUncertain is true if the row has no value in a more specific column than the one to which the burst is attributed. For
	// example, the burst is attributed to a status code, and the row's address is missing.
	causeIsUncertain bool
	recentRowCount   float64 // count of the substream's recent rows
}

// burstFinder finds the burst of one row at a time, in jobs of format 2. It holds working copies of the row's
// substreams. Only learn writes them back to the table, so a row that is only scored changes nothing.
type burstFinder struct {
	eventMillis        int64            // event time of the current row
	wholeStream        substreamRates   // counts all rows, including those in bursts
	substreamsByColumn []substreamRates // the substreams that are checked for bursts; see anyRow for their order
}

// find returns the burst that the current row is in, or zero. It compares the recent rows of each loaded substream with their expected
// count. span is the event time that has passed since the job's first row, in milliseconds.
func (f *burstFinder) find(state *burstState, elapsedMillis int64) (b burst) {
	days := float64(elapsedMillis) / dayMillis
	for c := range f.substreamsByColumn {
		s := &f.substreamsByColumn[c]
		if s.tableRow == nil {
			continue
		}
		if s.isFirstRowOfDay {
			s.endDay(c == anyRow && days < 7)
		}
		for k := range timeScales {
			stats := &state.rateStatsByColumn[c].byTimeScale[k]
			if c == anyRow {
				s.compare(k, expectedOfAllRows(s.byTimeScale[k].usualPeakRowCount, days), 0, stats)
			} else {
				s.compare(k, f.expected(s, k, stats, days), stats.allowedForNewSubstream(s.earlierRows(k)), stats)
			}
		}
		if s.highestBurstScore > 0 && (b.addedScore == 0 || state.namesBetter(c, b.substreamIndex)) {
			b.substreamIndex = c
		}
		b.addedScore = max(b.addedScore, s.highestBurstScore)
	}
	if b.addedScore == 0 {
		return burst{}
	}

	named := &f.substreamsByColumn[b.substreamIndex]
	p := &named.byTimeScale[named.highestScoringTimeScaleIndex]
	b.rowCount = int64(p.busyPeriodRowCount)
	b.timeSinceStart = time.Duration(math.Round(min(p.busyPeriodSeconds, 1e9)*1000)) * time.Millisecond
	b.recentRowCount = p.cappedRecentRowCount
	b.addedScore = min(b.addedScore, max(b.addedScore*loudRows*loudRows/(p.busyPeriodRowCount*p.busyPeriodRowCount), quietTerm))
	for c := range f.substreamsByColumn {
		b.causeIsUncertain = b.causeIsUncertain || f.substreamsByColumn[c].tableRow == nil && state.namesBetter(c, b.substreamIndex)
	}
	return b
}

// expectedOfAllRows returns the expected count of recent rows of the whole stream, given its usual peak and the job's age in days.
// It is infinite while the usual peak is unknown.
func expectedOfAllRows(usual, days float64) float64 {
	switch {
	case days < 1 || usual == 0:
		return math.Inf(1)
	case days < 7:
		return youngFactor * usual
	}
	return usual
}

// expected returns the count of recent rows that the substream s should have at time scale k. days is the job's age.
//
// If a rise in the rate of the whole stream explains the current count of s, expected also raises the usual peak of s to that count.
func (f *burstFinder) expected(s *substreamRates, k int, stats *rateRatioStats, days float64) float64 {
	p := &s.byTimeScale[k]
	youth := min(max(3-days, 0)/2, 1) // how new the job is: 1 on its first day, falling to 0 by the end of the third
	byShare := s.expectedByShare(k, &f.wholeStream) * (1 + float64((youngFactor-1)*youth))
	if p.cappedRecentRowCount <= byShare {
		p.usualPeakRowCount = max(p.usualPeakRowCount, p.cappedRecentRowCount)
	}
	return max(p.usualPeakRowCount, byShare, typicalShare*stats.typicalRecentRows.valueCount/max(stats.typicalRecentRows.sumOfReciprocals, 1))
}

// learn writes the substreams of the current row back to the table, and updates the statistics of their columns. A row of a burst is not
// counted in less specific substreams, so an attack from one address does not also appear as a burst of all failed logins.
func (f *burstFinder) learn(state *burstState, b *burst, tick int64) {
	if f.wholeStream.tableRow != nil {
		f.wholeStream.store(state.clock(f.eventMillis), tick)
	}
	for c := range f.substreamsByColumn {
		s := &f.substreamsByColumn[c]
		if s.tableRow == nil || b.addedScore > 0 && state.namesBetter(b.substreamIndex, c) {
			continue
		}
		s.store(f.eventMillis, tick)
		for k, p := range s.byTimeScale {
			stats := &state.rateStatsByColumn[c].byTimeScale[k]
			for bin := p.histogramBinsAlreadyCounted; bin <= binOfLogDistance(p.logRatioToExpected); bin++ {
				stats.cumulativeLogRatioHistogram[bin]++
			}
			if b.addedScore == 0 {
				stats.typicalRecentRows.valueCount++
				stats.typicalRecentRows.sumOfReciprocals += 1 / p.cappedRecentRowCount
			}
		}
	}
	for c := range f.substreamsByColumn {
		if f.substreamsByColumn[c].tableRow != nil && f.substreamsByColumn[c].decayedRowCount == 1 {
			state.rateStatsByColumn[c].distinctValueCount++
		}
	}
	state.addTime(f.eventMillis)
	if int64(state.rowsWithEventTime)%blockRows == 0 {
		state.endBlock()
	}
}

// findBurst returns the burst that example i is in.
func (s *Stepper) findBurst(i int, look []engine.Lookup) burst {
	m, f := s.model, &s.burstFinder
	state := s.currentBursts()
	var timed bool
	f.eventMillis, timed = s.eventTime(i)
	if !timed || !m.findsBursts() {
		return burst{}
	}
	load := func(into *substreamRates, at int32, t int64) {
		row := s.tableRow(m.rateTableIndex, at)
		count := s.countOfRow(row)
		into.tableRow, s.currentExample.hitFullTable = nil, s.currentExample.hitFullTable || count < 0
		if count >= 0 {
			into.load(row, count, engine.DecayFactor(s.state.decayTick-engine.DecayTickOf(row)), t)
		}
	}
	rows, ids := s.pulledRowIndexes(i, m.rateTableIndex, look), s.exampleIDs(i, m.rateTableIndex)
	load(&f.wholeStream, rows[0], state.clock(f.eventMillis))
	for c := range f.substreamsByColumn {
		f.substreamsByColumn[c].tableRow = nil
		if ids[1+c] != noSubstream && f.wholeStream.tableRow != nil {
			load(&f.substreamsByColumn[c], rows[1+c], f.eventMillis)
		}
	}
	return f.find(state, s.state.elapsedEventMillis)
}
