package detector

import (
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file checks whether a row is part of a burst, a sudden rise in the rate of rows. In a job with a key, only the rate of each key is
// watched. In other jobs, the rates of each category value and of the whole stream are.

// docs/design/anomalies.md has the measurements behind these constants.
const (
	// The surprise of a burst is −ln of its tail probability. It is burstSlope × (log count of recent rows − log count at the usual peak −
	// ordinaryExcess), or 0 if that is negative.
	burstSlope, ordinaryExcess = 10, 0.75
	// A burst adds the larger of smallBurstWeight × surprise and surprise − smallBurstSurprise to the score, so that a small burst
	// does not outrank unusual values.
	smallBurstWeight, smallBurstSurprise = 0.2, 5
	// A key that is busier than at its mean peak adds ownPeakSlope × (the log ratio of the two − ownPeakExcess) to the score. This term has
	// half its weight once the key has knownHalfDays half days of history.
	ownPeakSlope, ownPeakExcess, knownHalfDays = 6, 0.4, 4
)

const (
	// A table row holds a time as two float32 values, of which the second has the lowest timeBits bits. The magnitude of such a
	// time must be below maxRateTime.
	timeBits    = 24
	maxRateTime = 1 << (2*timeBits - 1)
)

// anyRow is the index of the catch-all entry among the sources whose rates are watched. It counts all rows except those in a burst of a key
// or a category value, whereas the field wholeStream counts those too.
const anyRow = 0

// keySource is the index of the row's key in rowSources.byKind, the list of the sources whose rates are watched, if the job has a key.
const keySource = 1

// burstState is the part of burst detection's learned state that all keys and category values share: the newest event times, and statistics
// per column. The rate of each single key or value is in the table "rates".
type burstState struct {
	lastTwoEventMillis [2]int64 // event times of the last two rows that had one, the newest first
	rowsWithEventTime  float64  // number of the rows so far that had an event time
	// Each kind of source, such as the values of one category, has an element in one of these lists. Jobs with
	// edition.UsualPeaks use the first, and older jobs the second.
	newSourcePeaksByKind []newSourcePeaks
	statsBySourceKind    []sourceKindStats
}

// clock returns the median of t and the last two event times. A single row with a wrong time therefore does not move it.
func (b *burstState) clock(t int64) int64 {
	if b.rowsWithEventTime < 2 {
		return t
	}
	return max(min(t, b.lastTwoEventMillis[0]), min(max(t, b.lastTwoEventMillis[0]), b.lastTwoEventMillis[1]))
}

func (b *burstState) addTime(t int64) {
	b.lastTwoEventMillis[0], b.lastTwoEventMillis[1] = t, b.lastTwoEventMillis[0]
	b.rowsWithEventTime++
}

// isFiner reports whether kind c is more specific than the other kind, which means that it has had more distinct sources. A burst
// is attributed to its most specific source, such as an address rather than a status code.
func (b *burstState) isFiner(c, other int) bool {
	return c != anyRow && (other == anyRow || b.newSourcePeaksByKind[c].sourceCount > b.newSourcePeaksByKind[other].sourceCount)
}

func (b *burstState) clone() burstState {
	c := *b
	c.newSourcePeaksByKind, c.statsBySourceKind = slices.Clone(b.newSourcePeaksByKind), slices.Clone(b.statsBySourceKind)
	return c
}

// rowSource is a working copy of the rate statistics of the current row's key, of one of its category values, or of the whole stream, with
// that row counted. Only storeSources writes it back to the table, so a row that is only scored changes nothing.
type rowSource struct {
	activity
	tableRowID        uint64
	tableRow          []float32 // the source's row of the table rates; nil if the current row has no such source, or the table is full
	logRecentRowCount float64   // ln(1 + recentRowCount/smoothingRows); 0 if the rate was not checked for a burst
	usualPeakRowCount float64   // the count of recent rows that the source usually reaches at its peak
	burstSurprise     float64   // −ln of the tail probability of the source's burst; 0 outside a burst
}

// rowSources holds the rate statistics of the groups to which the current row belongs: the whole stream, and its key or category values.
type rowSources struct {
	wholeStream rowSource
	byKind      []rowSource // one source of each kind, in the order of Model.termIndexBySourceKind
	// burstingSourceIndex is the index in byKind of the most specific source that is in a burst, or -1 if none is.
	burstingSourceIndex int
	eventMillis         int64 // the row's event time; for a row without one, a substitute that lets incidents time out
	hasEventTime        bool
}

// currentBursts returns the shared state of burst detection: the learned one, or after Follow a copy that also counts the scored rows.
func (s *Stepper) currentBursts() *burstState {
	if s.ratesOverlay != nil {
		return &s.ratesOverlay.burstState
	}
	return &s.state.bursts
}

// loadSources reads the rates of example i's key or category values, and of the whole stream, into s.currentSources. It determines which of
// them is in a burst.
func (s *Stepper) loadSources(i int, look []engine.Lookup) {
	r, state := &s.currentSources, s.currentBursts()
	r.burstingSourceIndex = -1
	r.eventMillis, r.hasEventTime = s.eventTime(i)
	switch {
	case r.hasEventTime:
	case state.rowsWithEventTime > 0:
		r.eventMillis = state.lastTwoEventMillis[0]
	default:
		const millisPerRow = quietMillis / maxQuietRows
		r.eventMillis = s.state.rowsSeen % (maxRateTime / millisPerRow) * millisPerRow
	}
	rows, ids := s.pulledRowIndexes(i, s.model.rateTableIndex, look), s.exampleIDs(i, s.model.rateTableIndex)
	s.loadSource(&r.wholeStream, ids[0], rows[0], state.clock(r.eventMillis))
	for c := range r.byKind {
		source, id := &r.byKind[c], ids[1+c]
		holdsRowsWithoutKey := c == anyRow && s.model.hasKey()
		if holdsRowsWithoutKey && s.hasKey(i) {
			id = noSource
		}
		s.loadSource(source, id, rows[1+c], r.eventMillis)
		if source.tableRow != nil && r.hasEventTime && !holdsRowsWithoutKey {
			source.compareWithUsualPeak(&state.newSourcePeaksByKind[c], &r.wholeStream.activity)
		}
		source.endQuietIncident(r.eventMillis, s.model.spec.Anomalies.Alerts)
		if source.burstSurprise > 0 && (r.burstingSourceIndex < 0 || state.isFiner(c, r.burstingSourceIndex)) {
			r.burstingSourceIndex = c
		}
	}
}

// loadSource reads the rate statistics of one key, category value or whole stream from position at of the batch's table rows. It counts the
// current row, at time t, in the copy only.
func (s *Stepper) loadSource(into *rowSource, id uint64, at int32, t int64) {
	*into = rowSource{tableRowID: id}
	if id == noSource {
		return
	}
	row := s.tableRow(s.model.rateTableIndex, at)
	count := s.countOfRow(row)
	if count < 0 {
		s.currentExample.hitFullTable = true
		return
	}
	into.tableRow = row
	into.load(row, count, s.state.decayTick)
	if s.currentSources.hasEventTime {
		into.count(t)
	} else {
		into.decayedRowCount++
	}
}

func (s *rowSource) compareWithUsualPeak(peers *newSourcePeaks, all *activity) {
	usual := s.usualLevel(peers, all)
	s.logRecentRowCount, s.usualPeakRowCount = levelOfCount(s.recentRowCount), countOfLevel(usual)
	s.burstSurprise = float64(burstSlope * max(s.logRecentRowCount-usual-ordinaryExcess, 0))
	s.extendRun(s.usualPeakRowCount)
}

// storeSources writes the rates that the current row has updated back to the table. A row of a burst is not counted in less specific groups
// of rows, so an attack from one address does not also appear as a burst of all failed logins.
func (s *Stepper) storeSources() {
	r, state := &s.currentSources, s.currentBursts()
	if r.wholeStream.tableRow != nil {
		r.wholeStream.store(r.wholeStream.tableRow, s.state.decayTick)
	}
	for c := range r.byKind {
		source := &r.byKind[c]
		if source.tableRow == nil || (r.burstingSourceIndex >= 0 && state.isFiner(r.burstingSourceIndex, c)) {
			continue
		}
		if source.logRecentRowCount > 0 {
			source.raisePeak(source.logRecentRowCount, &state.newSourcePeaksByKind[c])
		}
		source.store(source.tableRow, s.state.decayTick)
	}
	if r.hasEventTime {
		state.addTime(r.eventMillis)
	}
}

// ownPeakTerm returns the score term for a key that has more recent rows than at its mean peak, even if they are too few for a
// burst. The result may be negative.
func (s *rowSource) ownPeakTerm() float64 {
	known := s.endedHalfDays / (s.endedHalfDays + knownHalfDays)
	return ownPeakSlope * known * (s.logRecentRowCount - s.meanPeakLogCount - ownPeakExcess)
}

// addBurstTerm raises the score of example i if its key, one of its category values or the whole stream has unusually many recent rows. In
// a burst, it also lowers the example's tail probability to that of the burst.
func (s *Stepper) addBurstTerm(i int) {
	c, term := s.currentSources.burstingSourceIndex, 0.0
	if c >= 0 {
		surprise := s.currentSources.byKind[c].burstSurprise
		s.tailProbabilities[i] = min(s.tailProbabilities[i], kernel.Exp(-surprise))
		term = max(smallBurstWeight*surprise, surprise-smallBurstSurprise)
	}
	if s.model.hasKey() {
		c, term = keySource, max(term, s.currentSources.byKind[keySource].ownPeakTerm())
	}
	s.addSourceTerm(i, c, term)
}

// addSourceTerm adds term, the score of a burst, to example i. c selects the column to which it is attributed: the key, a category, or the
// event time for a burst of the whole stream.
func (s *Stepper) addSourceTerm(i, c int, term float64) {
	if term <= 0 {
		return
	}
	terms := s.FeatureContributions(i)
	score, _ := sumOfTerms(terms)
	term += float64(min(term, 1) * max(-score, 0)) // cancel a negative score, because a burst makes its own values look common
	t := &terms[s.model.termIndexBySourceKind[c]]
	if term > t.Score {
		t.Kind = Burst
	}
	t.Score += term
}

// assignIncident adds example i to the incident of its key, of a category value or of the whole stream, if the example is unusual or
// continues a burst that has an incident. Otherwise it returns zero. largest is the index of the example's largest score term.
func (s *Stepper) assignIncident(i, largest int) incidentMember {
	r := &s.currentSources
	c := r.burstingSourceIndex
	unusual := IsWithinBudget(s.model.spec, s.tailProbabilities[i])
	if !unusual && (c < 0 || r.byKind[c].incident.id == 0) {
		return incidentMember{}
	}
	if c < 0 {
		if s.hasKey(i) {
			largest = s.model.keyTerm()
		}
		c = slices.Index(s.model.termIndexBySourceKind, largest)
	}
	if c < 0 || r.byKind[c].tableRowID == noSource {
		c = anyRow
	}
	member := r.byKind[c].joinIncident(r.eventMillis, unusual)
	member.sourceIndex = c
	// Every unusual row is an alert in two cases. The client of a prediction request may not have seen the incident's earlier
	// alerts, and rows without an event time may be unrelated.
	isRequest := !s.stateChanged && s.ratesOverlay == nil
	if isRequest || !r.hasEventTime {
		member.isAlert = unusual
	}
	return member
}
