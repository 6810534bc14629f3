package detector

import (
	"math"
	"time"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file finds bursts in jobs that have edition.Incidents but not edition.UsualPeaks. A source is in a burst if it has many more
// recent rows than its past and the pace of the other rows explain.

const (
	// The excess that 1 in ordinaryRuns runs reach is ordinary, and so is leastBurst. spareRuns more may exceed it, so that
	// the first attacks in a short log do not make attacks ordinary.
	ordinaryRuns, spareRuns, leastBurst = 100, 3, math.Ln2
	// The term rises by gentleSlope at first, and by steepSlope from about steepFrom beyond the ordinary excess.
	gentleSlope, steepSlope, steepFrom = 2, 14, 0.7
	// Other runs that came within nearExcess divide the term by up to 1 + commonDiscount. The effect is half as large with
	// spareRuns of them, and one more for every commonRuns runs.
	nearExcess, commonDiscount, commonRuns = 0.5, 1.5, 5000

	// After loudRows rows, the term of a burst falls to quietTerm. The rows then belong to the incident, but few are alerts.
	loudRows, quietTerm = 256, 2.5

	// Every source may have typicalShare of the recent rows of a typical source of its kind.
	typicalShare = 0.5
	// Once other sources of its kind have had bursts, a new source may have up to newSourceRows more recent rows than one with
	// a long past. Half of them remain after knownRows rows.
	newSourceRows, knownRows = 2, 10
	// Shares change with the time of day. On a job's first day a source may have youngFactor times its share, and all rows may
	// be youngFactor times as many as on the busiest day so far for a week.
	youngFactor = 4
)

// sourceState describes one kind of source, such as the values of one category.
type sourceState struct {
	paces [len(paces)]paceState
	// variety counts the rows whose source was new. A burst is named after the source with the greatest variety.
	variety float64
}

// paceState describes one kind of source at one pace.
type paceState struct {
	runs  [excessBins]float64 // number of runs that have reached each bin of excess
	level float64             // the ordinary excess
	// rows counts the rows outside bursts, and periods sums the inverses of their sources' recent rows. The quotient is
	// the count of recent rows that a source typically has.
	rows, periods float64
}

// term returns the term of a run with the given excess.
func (p *paceState) term(excess float64) float64 {
	beyond := excess - max(p.level, leastBurst)
	if beyond <= 0 {
		return 0
	}
	others := max(p.runs[binOfExcess(excess-nearExcess)]-1, 0)
	return max(gentleSlope*beyond, steepSlope*(beyond-steepFrom)) / (1 + commonDiscount*others/(others+spareRuns+p.runs[0]/commonRuns))
}

// allowedForNewSource returns the count of recent rows that a source may have because its past of so many rows says little.
func (p *paceState) allowedForNewSource(earlier float64) float64 {
	others := max(p.runs[binOfExcess(leastBurst+nearExcess)]-1, 0)
	return 1 + newSourceRows*others/(others+1)/(1+earlier/knownRows)
}

// namesBetter reports whether source c has a greater variety than source other.
func (b *burstState) namesBetter(c, other int) bool {
	return c != anyRow && (other == anyRow || b.sources[c].variety > b.sources[other].variety)
}

// endBlock fades the counts of runs, and updates the levels.
func (b *burstState) endBlock() {
	const fade = 1 - 1.0/(1<<14) // the counts halve in about 700,000 rows
	for c := range b.sources {
		for k := range paces {
			p := &b.sources[c].paces[k]
			scaleCounts(p.runs[:], fade)
			p.rows *= fade
			p.periods *= fade
			p.level = 0
			for _, runs := range p.runs[1:] {
				if runs > p.runs[0]/ordinaryRuns+spareRuns {
					p.level += excessWidth
				}
			}
		}
	}
}

// burst describes the burst that a row is in. It is zero for other rows.
type burst struct {
	term   float64
	source int // index of the source after which the burst is named
	rows   int64
	age    time.Duration
	vague  bool    // the row lacks a source with a greater variety
	recent float64 // count of the source's recent rows
}

// burstFinder finds the burst of one row at a time.
type burstFinder struct {
	time    int64 // event time of the current row
	total   source
	sources []source // anyRow, and then the key and the categories
}

// find compares the loaded sources with their expected counts. span is the event time that the job has seen.
func (f *burstFinder) find(state *burstState, span int64) (b burst) {
	days := float64(span) / dayMillis
	for c := range f.sources {
		s := &f.sources[c]
		if s.row == nil {
			continue
		}
		if s.newDay {
			s.endDay(c == anyRow && days < 7)
		}
		for k := range paces {
			kind := &state.sources[c].paces[k]
			if c == anyRow {
				s.compare(k, expectedOfAllRows(s.paces[k].usual, days), 0, kind)
			} else {
				s.compare(k, f.expected(s, k, kind, days), kind.allowedForNewSource(s.earlierRows(k)), kind)
			}
		}
		if s.term > 0 && (b.term == 0 || state.namesBetter(c, b.source)) {
			b.source = c
		}
		b.term = max(b.term, s.term)
	}
	if b.term == 0 {
		return burst{}
	}

	named := &f.sources[b.source]
	p := &named.paces[named.largest]
	b.rows, b.age, b.recent = int64(p.runRows), time.Duration(math.Round(min(p.runSeconds, 1e9)*1000))*time.Millisecond, p.sustained
	b.term = min(b.term, max(b.term*loudRows*loudRows/(p.runRows*p.runRows), quietTerm))
	for c := range f.sources {
		b.vague = b.vague || f.sources[c].row == nil && state.namesBetter(c, b.source)
	}
	return b
}

// expectedOfAllRows returns the count of recent rows that the source anyRow may have, after so many days.
func expectedOfAllRows(usual, days float64) float64 {
	switch {
	case days < 1 || usual == 0:
		return math.Inf(1)
	case days < 7:
		return youngFactor * usual
	}
	return usual
}

// expected returns the count of recent rows that a source may have at one pace, after so many days. A count that the source's share
// explains becomes its usual peak at once.
func (f *burstFinder) expected(s *source, k int, kind *paceState, days float64) float64 {
	p := &s.paces[k]
	youth := min(max(3-days, 0)/2, 1) // falls from 1 to 0 on the second and third day
	byShare := s.expectedByShare(k, &f.total) * (1 + float64((youngFactor-1)*youth))
	if p.sustained <= byShare {
		p.usual = max(p.usual, p.sustained)
	}
	return max(p.usual, byShare, typicalShare*kind.rows/max(kind.periods, 1))
}

// learn counts the row in its sources. A row of a burst is not counted in the sources with less variety than the burst's own,
// so an attack from one address makes no burst of all failed logins.
func (f *burstFinder) learn(state *burstState, b *burst, tick int64) {
	if f.total.row != nil {
		f.total.store(state.clock(f.time), tick)
	}
	for c := range f.sources {
		s := &f.sources[c]
		if s.row == nil || b.term > 0 && state.namesBetter(b.source, c) {
			continue
		}
		s.store(f.time, tick)
		for k, p := range s.paces {
			kind := &state.sources[c].paces[k]
			for bin := p.runBins; bin <= binOfExcess(p.excess); bin++ {
				kind.runs[bin]++
			}
			if b.term == 0 {
				kind.rows++
				kind.periods += 1 / p.sustained
			}
		}
	}
	for c := range f.sources {
		if f.sources[c].row != nil && f.sources[c].rows == 1 {
			state.sources[c].variety++
		}
	}
	state.addTime(f.time)
	if int64(state.rows)%blockRows == 0 {
		state.endBlock()
	}
}

// findBurst returns the burst that example i is in.
func (s *Stepper) findBurst(i int, look []engine.Lookup) burst {
	m, f := s.m, &s.finder
	state := s.currentBursts()
	var timed bool
	f.time, timed = s.eventTime(i)
	if !timed || !m.findsBursts() {
		return burst{}
	}
	load := func(into *source, at int32, t int64) {
		row := s.tableRow(m.rateTable, at)
		count := s.countOfRow(row)
		into.row, s.row.uncounted = nil, s.row.uncounted || count < 0
		if count >= 0 {
			into.load(row, count, engine.DecayFactor(s.state.tick-engine.DecayTickOf(row)), t)
		}
	}
	rows, ids := s.pulledRowIndexes(i, m.rateTable, look), s.exampleIDs(i, m.rateTable)
	load(&f.total, rows[0], state.clock(f.time))
	for c := range f.sources {
		f.sources[c].row = nil
		if ids[1+c] != noSource && f.total.row != nil {
			load(&f.sources[c], rows[1+c], f.time)
		}
	}
	return f.find(state, s.state.span)
}
