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
	// These set how unlikely a burst is taken to be. The log ratio of recent rows to their usual peak is normal up to ordinaryExcess. Each
	// further unit adds burstSlope to the surprise, which is −ln of the tail probability.
	burstSlope, ordinaryExcess = 10, 0.75
	// A small burst must not outrank unusual values, so its surprise (−ln of its tail probability) is discounted. The score gains the larger
	// of smallBurstWeight × surprise and surprise − smallBurstSurprise.
	smallBurstWeight, smallBurstSurprise = 0.2, 5
	// A key that is busier than its own mean peak scores higher, even without a burst: by ownPeakSlope for each unit of the log ratio above
	// ownPeakExcess. This counts half when the key has knownHalfDays half days of history, and more with a longer one.
	ownPeakSlope, ownPeakExcess, knownHalfDays = 6, 0.4, 4
)

const (
	// A table row holds a time as two float32 values, of which the second has the lowest timeBits bits. The magnitude of such a
	// time must be below maxRateTime.
	timeBits    = 24
	maxRateTime = 1 << (2*timeBits - 1)
)

// anyRow is the index of the stream itself in the lists of substreams whose rates are watched; the key and categories follow. Its rate
// leaves out rows that are already attributed to a burst of a key or a category value.
const anyRow = 0

// keySubstream is the index of the row's key in substreamsOfRow.byColumn, the list of the substreams whose rates are watched, if the job
// has a key.
const keySubstream = 1

// burstState is the part of burst detection's learned state that all keys and category values share: the newest event times, and statistics
// per column. The rate of each single key or value is in the table "rates".
type burstState struct {
	lastTwoEventMillis [2]int64 // event times of the last two rows that had one, the newest first
	rowsWithEventTime  float64  // number of the rows so far that had an event time
	// These lists hold rate statistics for the stream, the key and each categorical column. Jobs with edition.UsualPeaks use the first list,
	// and older jobs the second.
	initialPeakRatesByColumn []newSubstreamPeakRates
	rateStatsByColumn        []columnRateStats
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

// isFiner reports whether column c has had more distinct values than the other column. A burst is attributed to the column with the most,
// such as the address rather than the status code.
func (b *burstState) isFiner(c, other int) bool {
	return c != anyRow && (other == anyRow || b.initialPeakRatesByColumn[c].substreamCount > b.initialPeakRatesByColumn[other].substreamCount)
}

func (b *burstState) clone() burstState {
	c := *b
	c.initialPeakRatesByColumn, c.rateStatsByColumn = slices.Clone(b.initialPeakRatesByColumn), slices.Clone(b.rateStatsByColumn)
	return c
}

// substreamOfRow is a working copy of the rate statistics of the current row's key, of one of its category values, or of the whole stream,
// with that row counted. Only storeSubstreams writes it back to the table, so a row that is only scored changes nothing.
type substreamOfRow struct {
	activity
	tableRowID        uint64
	tableRow          []float32 // the substream's row of the table rates; nil if the current row has no such substream, or the table is full
	logRecentRowCount float64   // the count of recent rows on a log scale; 0 if the rate was not checked for a burst
	usualPeakRowCount float64   // the count of recent rows that the substream usually reaches at its peak
	burstSurprise     float64   // −ln of the tail probability of the substream's burst; 0 outside a burst
}

// substreamsOfRow holds the rate statistics of the groups to which the current row belongs: the whole stream, and its key or category values.
type substreamsOfRow struct {
	wholeStream substreamOfRow
	byColumn    []substreamOfRow // the rates of the stream, and of the row's key or of each of its category values
	// burstingSubstreamIndex is the index in byColumn of the most specific substream that is in a burst, or -1 if none is.
	burstingSubstreamIndex int
	eventMillis            int64 // the row's event time; for a row without one, a substitute that lets incidents time out
	hasEventTime           bool
}

// currentBursts returns the shared state of burst detection: the learned one, or after Follow a copy that also counts the scored rows.
func (s *Stepper) currentBursts() *burstState {
	if s.ratesOverlay != nil {
		return &s.ratesOverlay.burstState
	}
	return &s.state.bursts
}

// loadSubstreams reads the rates of example i's key or category values, and of the whole stream, into s.currentSubstreams. It determines
// which of them is in a burst.
func (s *Stepper) loadSubstreams(i int, look []engine.Lookup) {
	r, state := &s.currentSubstreams, s.currentBursts()
	r.burstingSubstreamIndex = -1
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
	s.loadSubstream(&r.wholeStream, ids[0], rows[0], state.clock(r.eventMillis))
	for c := range r.byColumn {
		substream, id := &r.byColumn[c], ids[1+c]
		holdsRowsWithoutKey := c == anyRow && s.model.hasKey()
		if holdsRowsWithoutKey && s.hasKey(i) {
			id = noSubstream
		}
		s.loadSubstream(substream, id, rows[1+c], r.eventMillis)
		if substream.tableRow != nil && r.hasEventTime && !holdsRowsWithoutKey {
			substream.compareWithUsualPeak(&state.initialPeakRatesByColumn[c], &r.wholeStream.activity)
		}
		substream.endQuietIncident(r.eventMillis, s.model.spec.Anomalies.Alerts)
		if substream.burstSurprise > 0 && (r.burstingSubstreamIndex < 0 || state.isFiner(c, r.burstingSubstreamIndex)) {
			r.burstingSubstreamIndex = c
		}
	}
}

// loadSubstream reads the rate statistics of one key, category value or whole stream from position at of the batch's table rows. It counts the
// current row, at time t, in the copy only.
func (s *Stepper) loadSubstream(into *substreamOfRow, id uint64, at int32, t int64) {
	*into = substreamOfRow{tableRowID: id}
	if id == noSubstream {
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
	if s.currentSubstreams.hasEventTime {
		into.count(t)
	} else {
		into.decayedRowCount++
	}
}

func (s *substreamOfRow) compareWithUsualPeak(peers *newSubstreamPeakRates, all *activity) {
	usual := s.usualLevel(peers, all)
	s.logRecentRowCount, s.usualPeakRowCount = levelOfCount(s.recentRowCount), countOfLevel(usual)
	s.burstSurprise = float64(burstSlope * max(s.logRecentRowCount-usual-ordinaryExcess, 0))
	s.extendRun(s.usualPeakRowCount)
}

// storeSubstreams writes the rates that the current row has updated back to the table. A row of a burst is not counted in less specific groups
// of rows, so an attack from one address does not also appear as a burst of all failed logins.
func (s *Stepper) storeSubstreams() {
	r, state := &s.currentSubstreams, s.currentBursts()
	if r.wholeStream.tableRow != nil {
		r.wholeStream.store(r.wholeStream.tableRow, s.state.decayTick)
	}
	for c := range r.byColumn {
		substream := &r.byColumn[c]
		if substream.tableRow == nil || (r.burstingSubstreamIndex >= 0 && state.isFiner(r.burstingSubstreamIndex, c)) {
			continue
		}
		if substream.logRecentRowCount > 0 {
			substream.raisePeak(substream.logRecentRowCount, &state.initialPeakRatesByColumn[c])
		}
		substream.store(substream.tableRow, s.state.decayTick)
	}
	if r.hasEventTime {
		state.addTime(r.eventMillis)
	}
}

// ownPeakTerm returns the score component for a key that has more recent rows than at its mean peak, even if they are too few for a
// burst. The result may be negative.
func (s *substreamOfRow) ownPeakTerm() float64 {
	known := s.halfDaysOfHistory / (s.halfDaysOfHistory + knownHalfDays)
	return ownPeakSlope * known * (s.logRecentRowCount - s.meanPeakLogRowCount - ownPeakExcess)
}

// addBurstTerm raises the score of example i if its key, one of its category values or the whole stream has unusually many recent rows. In
// a burst, it also lowers the example's tail probability to that of the burst.
func (s *Stepper) addBurstTerm(i int) {
	c, term := s.currentSubstreams.burstingSubstreamIndex, 0.0
	if c >= 0 {
		surprise := s.currentSubstreams.byColumn[c].burstSurprise
		s.tailProbabilities[i] = min(s.tailProbabilities[i], kernel.Exp(-surprise))
		term = max(smallBurstWeight*surprise, surprise-smallBurstSurprise)
	}
	if s.model.hasKey() {
		c, term = keySubstream, max(term, s.currentSubstreams.byColumn[keySubstream].ownPeakTerm())
	}
	s.addSubstreamScore(i, c, term)
}

// addSubstreamScore adds the score of a burst (term) to the score of example i. c selects the column to which it is attributed: the key, a
// category, or the event time for a burst of the whole stream.
func (s *Stepper) addSubstreamScore(i, c int, term float64) {
	if term <= 0 {
		return
	}
	terms := s.FeatureContributions(i)
	score, _ := sumOfTerms(terms)
	term += float64(min(term, 1) * max(-score, 0)) // cancel a negative score, because a burst makes its own values look common
	t := &terms[s.model.burstScoreIndexByColumn[c]]
	if term > t.Score {
		t.Kind = Burst
	}
	t.Score += term
}

// assignIncident adds example i to the incident of its key, of a category value or of the whole stream, if the example is unusual or
// continues a burst that has an incident. Otherwise it returns zero. largest is the index of the example's largest score component.
func (s *Stepper) assignIncident(i, largest int) incidentMember {
	r := &s.currentSubstreams
	c := r.burstingSubstreamIndex
	unusual := IsWithinBudget(s.model.spec, s.tailProbabilities[i])
	if !unusual && (c < 0 || r.byColumn[c].incident.id == 0) {
		return incidentMember{}
	}
	if c < 0 {
		if s.hasKey(i) {
			largest = s.model.keyTerm()
		}
		c = slices.Index(s.model.burstScoreIndexByColumn, largest)
	}
	if c < 0 || r.byColumn[c].tableRowID == noSubstream {
		c = anyRow
	}
	member := r.byColumn[c].joinIncident(r.eventMillis, unusual)
	member.substreamIndex = c
	// Every unusual row is an alert in two cases. The client of a prediction request may not have seen the incident's earlier
	// alerts, and rows without an event time may be unrelated.
	isRequest := !s.stateChanged && s.ratesOverlay == nil
	if isRequest || !r.hasEventTime {
		member.isAlert = unusual
	}
	return member
}
