package detector

import (
	"math"
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file finds bursts. A source is a value of a category, a key, or all rows together. It is in a burst if it has many
// more recent rows than its past and the pace of the other rows explain. A row of the table rates describes one source.

// paces holds the times, in seconds, in which the count of recent rows falls by the factor e: one for bursts, and one for
// slow attacks.
var paces = [...]float64{5 * 60, 3 * 60 * 60}

// The values of a row of rates, after the count of the source's rows. The others are repeated for each pace.
const (
	newestTime = engine.FadingHead + 1 // two values: the time of the source's last row
	firstPace  = newestTime + 2
	rateRowLen = firstPace + len(paces)*paceLen
)

const (
	recentRows = iota
	recentGap  // seconds between the last rows; it rises at once and falls slowly
	dayPeak    // the highest count of recent rows on the day of the last row
	usualPeak  // the peak of earlier days; 0 before the first has ended
	runRows    // rows since the source's pace was last ordinary
	runSeconds // time since then
	paceLen
)

const (
	dayMillis = 24 * 60 * 60 * 1000

	// The excess that 1 in ordinaryRuns runs of rows reach is ordinary, and so is leastBurst. spareRuns more may exceed
	// it, so that the first attacks in a short log do not make attacks ordinary.
	ordinaryRuns, spareRuns, leastBurst = 100, 3, math.Ln2
	burstWeight                         = 6
	// After loudRows rows, the term of a burst falls towards quietTerm. The rows then belong to the incident, but few are alerts.
	loudRows, quietTerm = 256, 2.5

	// A source's usual peak moves towards the peak of each day by these shares of their ratio's logarithm.
	riseShare, fallShare = 1.0 / 3, 1.0 / 8
	// A run of lastingSeconds is a change and no longer a burst.
	lastingSeconds = 12 * 60 * 60
	// In a job's first week, all rows together may be firstWeekFactor times as many as on the busiest day so far.
	firstWeekFactor = 4
)

// burstState is what a job knows about bursts besides its table.
type burstState struct {
	times   [2]int64 // event times of the last two rows that had one
	rows    float64  // number of rows with a time
	sources []sourceState
}

// sourceState describes one kind of source, such as the values of one category.
type sourceState struct {
	excesses [len(paces)]excessHistogram
	levels   [len(paces)]float64 // the ordinary excess
	// variety counts the rows whose source was new. A burst is named after the source with the greatest variety.
	variety float64
}

// clock returns the median of t and the two times before it, which one wrong clock does not move.
func (b *burstState) clock(t int64) int64 {
	if b.rows < 2 {
		return t
	}
	return max(min(t, b.times[0]), min(max(t, b.times[0]), b.times[1]))
}

// pace is the state of a source at one pace, with the current row counted.
type pace struct {
	recent, gap float64
	// sustained is recent, or less if the last gaps are too long for so many rows. It drops as soon as a burst has ended.
	sustained        float64
	usual            float64
	excess           float64
	runRows, seconds float64
}

// source is the state of one source of the current row.
type source struct {
	row     []float32 // nil if the row has no such source
	rows    float64   // with the current row
	newDay  bool
	paces   [len(paces)]pace
	largest int     // the pace that lies farthest beyond its level
	beyond  float64 // its distance from that level
}

// load reads the source's row of rates, and counts a row at time t. count is the number of its earlier rows.
func (s *source) load(row []float32, count, fade float64, t int64) {
	const gapFactor, gapsPerPace = 0.85, 3
	*s = source{row: row, rows: count + 1}
	seconds := math.Inf(1)
	if count > 0 {
		newest := int64(row[newestTime])<<timeBits + int64(row[newestTime+1])
		seconds, s.newDay = math.Abs(float64(t-newest))/1000, t/dayMillis > newest/dayMillis
	}
	for k, tau := range paces {
		p := &s.paces[k]
		p.recent, p.gap = 1, tau
		if count > 0 {
			v := row[firstPace+k*paceLen:]
			p.recent += float64(float64(v[recentRows]) * fade * kernel.Exp(-min(seconds/tau, 100)))
			p.gap = max(min(seconds, tau), float64(gapFactor*float64(v[recentGap])), 1e-9)
			p.usual, p.runRows = float64(v[usualPeak]), float64(v[runRows])
			if p.runRows > 0 {
				p.seconds = float64(v[runSeconds]) + seconds
			}
		}
		p.sustained = min(p.recent, gapsPerPace*tau/p.gap)
		if p.sustained < gapsPerPace+0.5 && p.recent < 1.5 { // the earlier run has ended
			p.runRows, p.seconds = 0, 0
		}
	}
}

// timeBits is the number of bits of a time in the second of its two values.
const timeBits = 24

// maxRateTime bounds the times that a row of rates can hold.
const maxRateTime = 1 << (2*timeBits - 1)

// endDay moves the usual peak towards the peak of the day that has ended. If atOnce is set, a higher peak replaces it.
func (s *source) endDay(atOnce bool) {
	for k := range s.paces {
		p, v := &s.paces[k], s.row[firstPace+k*paceLen:]
		usual, peak := max(p.usual, 1), max(float64(v[dayPeak]), 1)
		share := fallShare
		switch {
		case peak > usual && (atOnce || p.seconds >= lastingSeconds):
			share = 1
		case peak > usual:
			share = riseShare
		}
		p.usual = usual * kernel.Exp(share*kernel.Log(peak/usual))
	}
}

// expected returns the count of recent rows that the source would have if it kept its share. The pace of the other rows
// shows how busy the time is.
func (s *source) expected(k int, all *source) float64 {
	const tiny = 1e-9
	recent, allRecent := s.paces[k].recent, max(all.paces[k].recent, s.paces[k].recent)
	earlier, allEarlier := max(s.rows-recent, 0), max(all.rows-allRecent, tiny)
	growth := (allRecent - recent + allRecent/allEarlier) / (max(allEarlier-earlier, 0) + 1)
	return (earlier + 1) * growth
}

// compare sets the excess of one pace over an expected count, and extends or ends its run.
func (s *source) compare(k int, expected, level float64) {
	const ordinary = 1.25
	p := &s.paces[k]
	ratio := (p.sustained + 2) / (max(expected, 1) + 2)
	if ratio > 1 {
		p.excess = kernel.Log(ratio)
	}
	switch {
	case ratio > ordinary:
		p.runRows++
	default:
		p.runRows, p.seconds = 1, 0
	}
	if beyond := p.excess - max(level, leastBurst); beyond > s.beyond {
		s.largest, s.beyond = k, beyond
	}
}

// store writes the source's row, with the current row counted.
func (s *source) store(t, tick int64) {
	setCount(s.row, s.rows, tick)
	s.row[newestTime], s.row[newestTime+1] = float32(t>>timeBits), float32(t&(1<<timeBits-1))
	for k, p := range s.paces {
		v := s.row[firstPace+k*paceLen:]
		if s.newDay || s.rows == 1 {
			v[dayPeak] = 0
		}
		v[recentRows], v[recentGap], v[dayPeak] = float32(p.recent), float32(p.gap), max(v[dayPeak], float32(p.sustained))
		v[usualPeak], v[runRows], v[runSeconds] = float32(p.usual), float32(p.runRows), float32(min(p.seconds, 1e9))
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
	time    int64 // of the row
	total   source
	sources []source // anyRow, and then the key and the categories
}

// anyRow is the index of the source that all rows have. Unlike the total, it omits the rows of other sources' bursts.
const anyRow = 0

// find compares the loaded sources with their expected counts. span is the event time that the job has seen.
func (f *burstFinder) find(state *burstState, span int64) (b burst) {
	firstWeek := span < 7*dayMillis
	beyond := 0.0
	for c := range f.sources {
		s := &f.sources[c]
		if s.row == nil {
			continue
		}
		if s.newDay {
			s.endDay(c == anyRow && firstWeek)
		}
		for k := range paces {
			expected := s.paces[k].usual
			switch {
			case c != anyRow:
				expected = max(expected, s.expected(k, &f.total))
			case span < dayMillis || expected == 0:
				expected = math.Inf(1)
			case firstWeek:
				expected *= firstWeekFactor
			}
			s.compare(k, expected, state.sources[c].levels[k])
		}
		if s.beyond > 0 && (beyond == 0 || state.namesBetter(c, b.source)) {
			b.source = c
		}
		beyond = max(beyond, s.beyond)
	}
	if beyond == 0 {
		return burst{}
	}

	named := &f.sources[b.source]
	p := &named.paces[named.largest]
	b.rows, b.age, b.recent = int64(p.runRows), time.Duration(min(p.seconds, 1e9)*1000)*time.Millisecond, p.sustained
	b.term = burstWeight * beyond
	b.term = min(b.term, max(b.term*loudRows/p.runRows, quietTerm))
	for c := range f.sources {
		b.vague = b.vague || f.sources[c].row == nil && state.namesBetter(c, b.source)
	}
	return b
}

// namesBetter reports whether source c has a greater variety than source other.
func (b *burstState) namesBetter(c, other int) bool {
	return c != anyRow && (other == anyRow || b.sources[c].variety > b.sources[other].variety)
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
			state.sources[c].excesses[k].add(p.excess, 1/p.sustained) // a run counts once at each excess that it reaches
		}
	}
	for c := range f.sources {
		if f.sources[c].row != nil && f.sources[c].rows == 1 {
			state.sources[c].variety++
		}
	}
	state.times[0], state.times[1] = f.time, state.times[0]
	state.rows++
	if int64(state.rows)%blockRows == 0 {
		state.endBlock()
	}
}

// endBlock fades the histograms, and updates the levels.
func (b *burstState) endBlock() {
	const fade = 1 - 1.0/(1<<14) // the histograms halve in about 700,000 rows
	for c := range b.sources {
		s := &b.sources[c]
		for k := range paces {
			scaleCounts(s.excesses[k][:], fade)
			s.levels[k] = s.excesses[k].level(1.0/ordinaryRuns, spareRuns)
		}
	}
}

func (b *burstState) clone() burstState {
	c := *b
	c.sources = slices.Clone(b.sources)
	return c
}
