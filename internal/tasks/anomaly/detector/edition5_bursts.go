package detector

import (
	"math"
	"time"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file finds bursts in jobs that have edition.Incidents but not edition.UsualPeaks. A source (a key, a category value or the whole
// stream) is in a burst if it has many more recent rows than its own past and the current rate of the other rows predict.

const (
	// A rate's excess is ln(recent rows / expected rows). It is no burst if it is below leastBurst, or if more than 1 in ordinaryRuns
	// earlier runs of rows, plus spareRuns, have reached it. spareRuns keeps the first attacks in a short log from making attacks ordinary.
	ordinaryRuns, spareRuns, leastBurst = 100, 3, math.Ln2
	// A burst's score grows with ln(recent rows / expected rows): with gentleSlope beyond the highest ordinary value of that log ratio, and
	// with steepSlope from about steepFrom beyond it.
	gentleSlope, steepSlope, steepFrom = 2, 14, 0.7
	// A burst's score is divided by up to 1 + commonDiscount if earlier runs of rows were about as strong, that is, within nearExcess in
	// ln(recent rows / expected rows). Half of that discount applies when their number is spareRuns plus 1 in commonRuns of all runs.
	nearExcess, commonDiscount, commonRuns = 0.5, 1.5, 5000

	// Once a burst has more than loudRows rows, its score term falls towards quietTerm. Further rows still belong to the incident,
	// but few of them are alerts.
	loudRows, quietTerm = 256, 2.5

	// A key or category value is expected to have at least typicalShare times as many recent rows as a typical value of its column.
	typicalShare = 0.5
	// Once other values of its column have had bursts, a new key or category value may have up to newSourceRows further recent rows without
	// being in a burst. This allowance has halved when it has had knownRows rows.
	newSourceRows, knownRows = 2, 10
	// A young job has not yet seen how rates vary over the day and the week. On its first day, a source's expected count is therefore
	// multiplied by youngFactor. The same holds for the expected count of the whole stream during the first week.
	youngFactor = 4
)

// sourceKindStats holds the statistics that all sources of one kind share, such as all values of one category.
type sourceKindStats struct {
	byTimeScale [len(paces)]excessStats
	// distinctSourceCount estimates the number of distinct values of the key or category. A burst is attributed to the column with the
	// most, such as the address rather than the status code.
	distinctSourceCount float64
}

// excessStats records how far the row rates of one column's values ordinarily rise above their expected rates, at one time scale.
type excessStats struct {
	runCountByExcessBin [excessBins]float64 // histogram: the runs of rows that reached each bin of ln(recent rows / expected rows)
	ordinaryExcess      float64             // the ln(recent rows / expected rows) that 1 in ordinaryRuns runs of rows reach
	// rowsOutsideBursts counts the rows outside bursts. For each of them, sumOfInverseRecentCounts adds 1 divided by its
	// source's count of recent rows. The quotient of the two is the count of recent rows that a source typically has.
	rowsOutsideBursts, sumOfInverseRecentCounts float64
}

// term returns the score that a burst adds, given its excess, ln(recent rows / expected rows). It is 0 if such an excess is common.
func (p *excessStats) term(excess float64) float64 {
	beyond := excess - max(p.ordinaryExcess, leastBurst)
	if beyond <= 0 {
		return 0
	}
	others := max(p.runCountByExcessBin[binOfExcess(excess-nearExcess)]-1, 0)
	return max(gentleSlope*beyond, steepSlope*(beyond-steepFrom)) / (1 + commonDiscount*others/(others+spareRuns+p.runCountByExcessBin[0]/commonRuns))
}

// allowedForNewSource returns a count of recent rows that is never a burst. It is higher for a source with few earlier rows,
// whose usual rate is not yet known.
func (p *excessStats) allowedForNewSource(earlier float64) float64 {
	others := max(p.runCountByExcessBin[binOfExcess(leastBurst+nearExcess)]-1, 0)
	return 1 + newSourceRows*others/(others+1)/(1+earlier/knownRows)
}

// namesBetter reports whether kind c is more specific than the other kind, which means that it has had more distinct sources.
func (b *burstState) namesBetter(c, other int) bool {
	return c != anyRow && (other == anyRow || b.statsBySourceKind[c].distinctSourceCount > b.statsBySourceKind[other].distinctSourceCount)
}

// endBlock runs every blockRows rows. It decays the rate statistics of each column, and recomputes how far a rate may exceed its expected
// value without being a burst.
func (b *burstState) endBlock() {
	const fade = 1 - 1.0/(1<<14) // the counts halve in about 700,000 rows
	for c := range b.statsBySourceKind {
		for k := range paces {
			p := &b.statsBySourceKind[c].byTimeScale[k]
			scaleCounts(p.runCountByExcessBin[:], fade)
			p.rowsOutsideBursts *= fade
			p.sumOfInverseRecentCounts *= fade
			p.ordinaryExcess = 0
			for _, runs := range p.runCountByExcessBin[1:] {
				if runs > p.runCountByExcessBin[0]/ordinaryRuns+spareRuns {
					p.ordinaryExcess += excessWidth
				}
			}
		}
	}
}

// burst describes the burst that a row is in. It is zero for other rows.
type burst struct {
	scoreTerm               float64 // the amount that the burst adds to the row's score
	sourceIndex             int     // index in burstFinder.sourcesByKind of the key or value to which the burst is attributed
	rowCount                int64
	timeSinceStart          time.Duration
	lacksMostSpecificSource bool    // the row has no value for a more specific kind of source, such as the address
	recentRowCount          float64 // count of the source's recent rows
}

// burstFinder finds the burst of one row at a time, in jobs before edition.UsualPeaks. It holds working copies of the row's
// sources. Only learn writes them back to the table, so a row that is only scored changes nothing.
type burstFinder struct {
	eventMillis   int64 // event time of the current row
	wholeStream   ratedSource
	sourcesByKind []ratedSource // the rates of the whole stream (at anyRow), of the row's key and of its category values
}

// find returns the burst that the current row is in, or zero. It compares the recent rows of each loaded source with their expected
// count. span is the event time that has passed since the job's first row, in milliseconds.
func (f *burstFinder) find(state *burstState, span int64) (b burst) {
	days := float64(span) / dayMillis
	for c := range f.sourcesByKind {
		s := &f.sourcesByKind[c]
		if s.tableRow == nil {
			continue
		}
		if s.isFirstRowOfDay {
			s.endDay(c == anyRow && days < 7)
		}
		for k := range paces {
			kind := &state.statsBySourceKind[c].byTimeScale[k]
			if c == anyRow {
				s.compare(k, expectedOfAllRows(s.byTimeScale[k].usualPeakRowCount, days), 0, kind)
			} else {
				s.compare(k, f.expected(s, k, kind, days), kind.allowedForNewSource(s.earlierRows(k)), kind)
			}
		}
		if s.largestScoreTerm > 0 && (b.scoreTerm == 0 || state.namesBetter(c, b.sourceIndex)) {
			b.sourceIndex = c
		}
		b.scoreTerm = max(b.scoreTerm, s.largestScoreTerm)
	}
	if b.scoreTerm == 0 {
		return burst{}
	}

	named := &f.sourcesByKind[b.sourceIndex]
	p := &named.byTimeScale[named.timeScaleOfLargestTerm]
	b.rowCount = int64(p.busyRunRowCount)
	b.timeSinceStart = time.Duration(math.Round(min(p.busyRunSeconds, 1e9)*1000)) * time.Millisecond
	b.recentRowCount = p.sustainedRowCount
	b.scoreTerm = min(b.scoreTerm, max(b.scoreTerm*loudRows*loudRows/(p.busyRunRowCount*p.busyRunRowCount), quietTerm))
	for c := range f.sourcesByKind {
		b.lacksMostSpecificSource = b.lacksMostSpecificSource || f.sourcesByKind[c].tableRow == nil && state.namesBetter(c, b.sourceIndex)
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

// expected returns the count of recent rows that a key or category value should have at time scale k, in a job of the given age in days. If
// it is busy only because the whole stream is, its usual peak count is raised to its current count.
func (f *burstFinder) expected(s *ratedSource, k int, kind *excessStats, days float64) float64 {
	p := &s.byTimeScale[k]
	youth := min(max(3-days, 0)/2, 1) // falls from 1 to 0 on the second and third day
	byShare := s.expectedByShare(k, &f.wholeStream) * (1 + float64((youngFactor-1)*youth))
	if p.sustainedRowCount <= byShare {
		p.usualPeakRowCount = max(p.usualPeakRowCount, p.sustainedRowCount)
	}
	return max(p.usualPeakRowCount, byShare, typicalShare*kind.rowsOutsideBursts/max(kind.sumOfInverseRecentCounts, 1))
}

// learn writes the sources of the current row back to the table, and updates the statistics of their kinds. A row of a burst is not
// counted in less specific sources, so an attack from one address does not also appear as a burst of all failed logins.
func (f *burstFinder) learn(state *burstState, b *burst, tick int64) {
	if f.wholeStream.tableRow != nil {
		f.wholeStream.store(state.clock(f.eventMillis), tick)
	}
	for c := range f.sourcesByKind {
		s := &f.sourcesByKind[c]
		if s.tableRow == nil || b.scoreTerm > 0 && state.namesBetter(b.sourceIndex, c) {
			continue
		}
		s.store(f.eventMillis, tick)
		for k, p := range s.byTimeScale {
			kind := &state.statsBySourceKind[c].byTimeScale[k]
			for bin := p.excessBinsReachedByRun; bin <= binOfExcess(p.logRatioToExpected); bin++ {
				kind.runCountByExcessBin[bin]++
			}
			if b.scoreTerm == 0 {
				kind.rowsOutsideBursts++
				kind.sumOfInverseRecentCounts += 1 / p.sustainedRowCount
			}
		}
	}
	for c := range f.sourcesByKind {
		if f.sourcesByKind[c].tableRow != nil && f.sourcesByKind[c].decayedRowCount == 1 {
			state.statsBySourceKind[c].distinctSourceCount++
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
	load := func(into *ratedSource, at int32, t int64) {
		row := s.tableRow(m.rateTableIndex, at)
		count := s.countOfRow(row)
		into.tableRow, s.currentExample.hitFullTable = nil, s.currentExample.hitFullTable || count < 0
		if count >= 0 {
			into.load(row, count, engine.DecayFactor(s.state.decayTick-engine.DecayTickOf(row)), t)
		}
	}
	rows, ids := s.pulledRowIndexes(i, m.rateTableIndex, look), s.exampleIDs(i, m.rateTableIndex)
	load(&f.wholeStream, rows[0], state.clock(f.eventMillis))
	for c := range f.sourcesByKind {
		f.sourcesByKind[c].tableRow = nil
		if ids[1+c] != noSource && f.wholeStream.tableRow != nil {
			load(&f.sourcesByKind[c], rows[1+c], f.eventMillis)
		}
	}
	return f.find(state, s.state.elapsedEventMillis)
}
