package detector

import (
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file applies the rule of activity.go to the sources of a row. In a job with a key, only the key can be in a burst. In
// other jobs, each value of a category can, and so can the whole stream.

// docs/design/anomalies.md has the measurements behind these constants.
const (
	// A burst's surprise rises by burstSlope for each unit of its level beyond the usual peak and ordinaryExcess.
	burstSlope, ordinaryExcess = 10, 0.75
	// Its term in the score is at first only a share of the surprise, so that a small burst does not outrank unusual values.
	smallBurstWeight, smallBurstSurprise = 0.2, 5
	// The constants of ownPeakTerm. It has half its weight after knownStretches.
	ownPeakSlope, ownPeakExcess, knownStretches = 6, 0.4, 4
)

const (
	// timeBits is the number of bits of a time in the second of its two values in a table row. maxRateTime bounds the times
	// that they can hold.
	timeBits    = 24
	maxRateTime = 1 << (2*timeBits - 1)
)

// anyRow is the index of the source that all rows have. Unlike the total, it omits the rows of other sources' bursts.
const anyRow = 0

// keySource is the index of the key among the sources of a job that has one.
const keySource = 1

// burstState is what a job knows about bursts besides its table.
type burstState struct {
	times [2]int64 // event times of the last two rows that had one
	rows  float64  // number of rows with a time
	// Each kind of source, such as the values of one category, has an element in peers, or before edition.UsualPeaks in sources.
	peers   []firstStretches
	sources []sourceState
}

// clock returns the median of t and the two times before it, which one wrong clock does not move.
func (b *burstState) clock(t int64) int64 {
	if b.rows < 2 {
		return t
	}
	return max(min(t, b.times[0]), min(max(t, b.times[0]), b.times[1]))
}

func (b *burstState) addTime(t int64) {
	b.times[0], b.times[1] = t, b.times[0]
	b.rows++
}

// isFiner reports whether kind c has had more sources than the other kind. A burst is named after its finest source.
func (b *burstState) isFiner(c, other int) bool {
	return c != anyRow && (other == anyRow || b.peers[c].count > b.peers[other].count)
}

func (b *burstState) clone() burstState {
	c := *b
	c.peers, c.sources = slices.Clone(b.peers), slices.Clone(b.sources)
	return c
}

// rowSource is one source of the current row, with that row counted. The table changes only in storeSources, so a request
// leaves no trace.
type rowSource struct {
	activity
	id        uint64
	tableRow  []float32 // nil if the row has no such source, or the table has no space for it
	level     float64
	usualRows float64 // the count of recent rows at the usual peak
	surprise  float64 // −ln of the tail of the source's burst; 0 outside a burst
}

// rowSources holds the sources of the current row.
type rowSources struct {
	total  rowSource
	byKind []rowSource // in the order of Model.sourceTerms
	// bursting is the index of the finest source that is in a burst, or -1.
	bursting int
	time     int64 // the row's event time; if timed is false, a substitute by which incidents end
	timed    bool
}

// currentBursts returns the state that goes with the rows of rates that the Stepper reads.
func (s *Stepper) currentBursts() *burstState {
	if s.followed != nil {
		return &s.followed.state
	}
	return &s.state.bursts
}

// loadSources reads the sources of example i, and finds its burst.
func (s *Stepper) loadSources(i int, look []engine.Lookup) {
	r, state := &s.sources, s.currentBursts()
	r.bursting = -1
	r.time, r.timed = s.eventTime(i)
	switch {
	case r.timed:
	case state.rows > 0:
		r.time = state.times[0]
	default:
		const millisPerRow = quietMillis / maxQuietRows
		r.time = s.state.seen % (maxRateTime / millisPerRow) * millisPerRow
	}
	rows, ids := s.pulledRowIndexes(i, s.m.rateTable, look), s.exampleIDs(i, s.m.rateTable)
	s.loadSource(&r.total, ids[0], rows[0], state.clock(r.time))
	for c := range r.byKind {
		source, id := &r.byKind[c], ids[1+c]
		holdsRowsWithoutKey := c == anyRow && s.m.hasKey()
		if holdsRowsWithoutKey && s.hasKey(i) {
			id = noSource
		}
		s.loadSource(source, id, rows[1+c], r.time)
		if source.tableRow != nil && r.timed && !holdsRowsWithoutKey {
			source.compareWithUsualPeak(&state.peers[c], &r.total.activity)
		}
		source.endQuietIncident(r.time, s.m.spec.Anomalies.Alerts)
		if source.surprise > 0 && (r.bursting < 0 || state.isFiner(c, r.bursting)) {
			r.bursting = c
		}
	}
}

// loadSource reads one of the pulled rows of rates, and counts the current row at time t.
func (s *Stepper) loadSource(into *rowSource, id uint64, at int32, t int64) {
	*into = rowSource{id: id}
	if id == noSource {
		return
	}
	row := s.tableRow(s.m.rateTable, at)
	count := s.countOfRow(row)
	if count < 0 {
		s.row.uncounted = true
		return
	}
	into.tableRow = row
	into.load(row, count, s.state.tick)
	if s.sources.timed {
		into.count(t)
	} else {
		into.rows++
	}
}

func (s *rowSource) compareWithUsualPeak(peers *firstStretches, all *activity) {
	usual := s.usualLevel(peers, all)
	s.level, s.usualRows = levelOfCount(s.recentRows), countOfLevel(usual)
	s.surprise = float64(burstSlope * max(s.level-usual-ordinaryExcess, 0))
	s.extendRun(s.usualRows)
}

// storeSources counts the current row in its sources. A row of a burst is not counted in coarser sources, so an attack from one
// address makes no burst of all failed logins.
func (s *Stepper) storeSources() {
	r, state := &s.sources, s.currentBursts()
	if r.total.tableRow != nil {
		r.total.store(r.total.tableRow, s.state.tick)
	}
	for c := range r.byKind {
		source := &r.byKind[c]
		if source.tableRow == nil || (r.bursting >= 0 && state.isFiner(r.bursting, c)) {
			continue
		}
		if source.level > 0 {
			source.raisePeak(source.level, &state.peers[c])
		}
		source.store(source.tableRow, s.state.tick)
	}
	if r.timed {
		state.addTime(r.time)
	}
}

// ownPeakTerm returns the term for a key that has more recent rows than its own past, even if they are too few for a burst.
func (s *rowSource) ownPeakTerm() float64 {
	known := s.stretches / (s.stretches + knownStretches)
	return ownPeakSlope * known * (s.level - s.meanPeak - ownPeakExcess)
}

// addBurstTerm adds the term for recent rows to the score of example i. The tail becomes that of its burst, if that is smaller.
func (s *Stepper) addBurstTerm(i int) {
	c, term := s.sources.bursting, 0.0
	if c >= 0 {
		surprise := s.sources.byKind[c].surprise
		s.tails[i] = min(s.tails[i], kernel.Exp(-surprise))
		term = max(smallBurstWeight*surprise, surprise-smallBurstSurprise)
	}
	if s.m.hasKey() {
		c, term = keySource, max(term, s.sources.byKind[keySource].ownPeakTerm())
	}
	s.addSourceTerm(i, c, term)
}

// addSourceTerm adds a term for source c to the score of example i.
func (s *Stepper) addSourceTerm(i, c int, term float64) {
	if term <= 0 {
		return
	}
	terms := s.FeatureContributions(i)
	score, _ := sumOfTerms(terms)
	term += float64(min(term, 1) * max(-score, 0)) // the values of a burst soon look common, which must not hide it
	t := &terms[s.m.sourceTerms[c]]
	if term > t.Score {
		t.Kind = Burst
	}
	t.Score += term
}

// assignIncident returns the part of example i in an incident. largest is the index of its largest term.
func (s *Stepper) assignIncident(i, largest int) incidentMember {
	r := &s.sources
	c := r.bursting
	unusual := IsWithinBudget(s.m.spec, s.tails[i])
	if !unusual && (c < 0 || r.byKind[c].incident.id == 0) {
		return incidentMember{}
	}
	if c < 0 {
		if s.hasKey(i) {
			largest = s.m.keyTerm()
		}
		c = slices.Index(s.m.sourceTerms, largest)
	}
	if c < 0 || r.byKind[c].id == noSource {
		c = anyRow
	}
	member := r.byKind[c].joinIncident(r.time, unusual)
	member.source = c
	// A request cannot know whether the alerts of its incident were seen, and rows without a time may be unrelated.
	isRequest := !s.changed && s.followed == nil
	if isRequest || !r.timed {
		member.alert = unusual
	}
	return member
}
