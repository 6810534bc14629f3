package detector

import (
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// This file checks whether a row is part of a burst, a sudden rise in the rate of rows. From format 3 on, a job with a key watches
// only the rate of each key. A job without a key watches the rate of each category value and the rate of the whole stream. In
// format 4, a job with a key counts the rates of category values too, but only to group incidents.
//
// # Bursts
//
// A substream is a key. In a job without one, it is a value of a category, or all rows. The table rates holds its count r of recent rows,
// which fades in ten minutes. Its log rate is ln(1 + r/2).
//
// A half day is twelve hours from a row of the substream. The usual peak is the mean of the highest log rates of about 60 half days, and of
// two assumed ones. These have the mean peak of the first half days of its kind, so a new substream is compared with new ones. If the
// substream's share of the earlier rows explains a higher log rate, they have that one. Earlier attacks move a mean of logarithms little.
//
// The surprise is b = 10·(log rate − usual peak − 0.75), and the row's tail is at most exp(−b). A burst is named after its substream with
// the most distinct values, and its rows do not count for coarser substreams.
//
//   - the score gains only the larger of b/5 and b − 5 (without it, during tuning: service accounts lower the logins' average precision
//     from 0.44 to 0.27)
//   - a key with n half days gains at least 6·(log rate − their mean peak − 0.4)·n/(n + 4) (without it, during tuning: ten logins in a row
//     are missed: 0.90 / 0.23 instead of 0.98 / 0.40 on four weeks of logins)
//   - only the first 32 rows of a clear burst count as values (without it, during tuning: 77 ordinary rows are alerts after a flood of
//     6,000)
//
// A second count fades in 30 seconds and has its own usual peak. The larger surprise applies. It finds 12 of 12 short brute forces among
// busy addresses, and the first count finds none. Its bursts stay out of the mean of new substreams, or half of the attacks on ten keys are
// missed. A peak that the key has passed is usual, or each batch of a regular job is a burst.
//
// A time scale of three hours would find some slow attacks, but it ranks the incidents of real logs worse.

// The note above has the measurements behind these constants.
const (
	// These constants turn a substream's rate into the surprise of its burst, which is −ln of the burst's tail probability:
	//
	//	surprise = burstSlope × max(log rate − usual peak log rate − ordinaryLogRateRise, 0)
	burstSlope, ordinaryLogRateRise = 10, 0.75
	// A small burst must not outrank a row with unusual values, so a burst adds less than its surprise, −ln(tail probability), to the
	// score. It adds max(smallBurstWeight × surprise, surprise − smallBurstSurprise).
	smallBurstWeight, smallBurstSurprise = 0.2, 5
	// A key whose rate is above the mean of its own past peaks scores higher, even without a burst. The score gains up to ownPeakSlope ×
	// (log rate − mean peak log rate − ownPeakLogRateRise). The gain grows with the key's history: a key with knownHalfDays 12-hour windows
	// of history gets half of it.
	ownPeakSlope, ownPeakLogRateRise, knownHalfDays = 6, 0.4, 4
)

const (
	// A table row stores a time as two float32 values: first the high bits, and then the low timeBits bits. The magnitude of the time must
	// be below maxRateTime.
	timeBits    = 24
	maxRateTime = 1 << (2*timeBits - 1)
)

// anyRow is the index of the stream's entry in substreamsOfRow.byColumn and in similar lists. The next entry is for the key, if the job has
// one. The remaining entries are for the categorical columns whose rates are watched.
//
// The stream's entry does not count the rows in a burst of a key or of a category value. From format 3 on, in a job with a key, it
// counts only the rows whose key is missing.
const anyRow = 0

// keySubstream is the index of the key's entry in substreamsOfRow.byColumn. It applies only to a job with a key.
const keySubstream = 1

// burstState is the part of burst detection's learned state that all keys and category values share: the newest event times, and statistics
// per column. The rate of each single key or value is in the table "rates".
type burstState struct {
	lastTwoEventMillis [2]int64 // event times of the last two rows that had one, the newest first
	rowsWithEventTime  float64  // number of the rows so far that had an event time
	// These lists have one entry each for the whole stream, the key and every watched categorical column. Formats 3 and 4 use
	// newSubstreamPeaksByColumn, and older jobs use rateStatsByColumn.
	newSubstreamPeaksByColumn []newSubstreamPeakRates
	rateStatsByColumn         []columnRateStats
	// newSubstreamShortPeaksByColumn is like newSubstreamPeaksByColumn, for the rates over shortMillis. It needs format 4.
	newSubstreamShortPeaksByColumn []newSubstreamPeakRates
}

// clock returns the current time of the whole stream, given a new row with event time t. The result is the median of t and the last two
// event times, so a single wrong timestamp cannot make it jump.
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

// isFiner reports whether column c has had more distinct values than column other. If a row is in bursts of several columns, the column
// with the most distinct values is reported as the cause: for example, the address rather than the status code. The key counts as finer
// than every category.
func (s *Stepper) isFiner(c, other int) bool {
	if s.model.hasKey() && (c == keySubstream || other == keySubstream) {
		return other != keySubstream
	}
	peaks := s.currentBursts().newSubstreamPeaksByColumn
	return c != anyRow && (other == anyRow || peaks[c].substreamCount > peaks[other].substreamCount)
}

func (b *burstState) clone() burstState {
	c := *b
	c.newSubstreamPeaksByColumn, c.rateStatsByColumn = slices.Clone(b.newSubstreamPeaksByColumn), slices.Clone(b.rateStatsByColumn)
	c.newSubstreamShortPeaksByColumn = slices.Clone(b.newSubstreamShortPeaksByColumn)
	return c
}

// substreamOfRow holds the rate statistics of one substream of the current input row: its key, one of its category values, or the whole
// stream. It is a working copy in which the input row is already counted. Only storeSubstreams writes the copy back to the table, so a row
// that is only scored changes nothing.
type substreamOfRow struct {
	activity
	tableRowID uint64
	// tableRow is the substream's row of the table "rates". It is nil if the input row has no such substream, or if the table is full.
	tableRow          []float32
	currentLogRate    float64 // ln(1 + recentRowCount / smoothingRows); 0 if the rate was not checked for a burst
	usualPeakRowCount float64 // the count of recent rows that the substream usually reaches at its peak
	burstSurprise     float64 // −ln of the tail probability of the substream's burst; 0 outside a burst
	inShortBurst      bool    // the rate over shortMillis is a burst
}

// substreamsOfRow holds the rate statistics of the groups to which the current row belongs: the whole stream, and its key or category
// values.
type substreamsOfRow struct {
	wholeStream substreamOfRow   // counts all rows, including those in bursts
	byColumn    []substreamOfRow // the substreams that are checked for bursts; see anyRow for their order
	// burstingSubstreamIndex is the index in byColumn of the most specific substream that is in a burst, or -1 if none is.
	burstingSubstreamIndex int
	// sharedSubstreamIndex is the index in byColumn of the category value whose incident takes the row from its key or from a finer value,
	// or -1.
	sharedSubstreamIndex int
	// eventMillis is the row's event time. A row without an event time gets the last known time, or else a time computed from the number of
	// rows so far, so that incidents can still time out.
	eventMillis  int64
	hasEventTime bool
}

// currentBursts returns the burstState that scoring uses. This is normally the learned state. After Follow, it is a private copy that also
// counts the rows that this Stepper scores.
func (s *Stepper) currentBursts() *burstState {
	if s.ratesOfScoredRows != nil {
		return &s.ratesOfScoredRows.burstState
	}
	return &s.state.bursts
}

// loadSubstreams reads the rates of example i's key or category values, and of the whole stream, into s.currentSubstreams. It determines
// which of them is in a burst.
func (s *Stepper) loadSubstreams(i int, look []engine.Lookup) {
	r, state := &s.currentSubstreams, s.currentBursts()
	r.burstingSubstreamIndex, r.sharedSubstreamIndex = -1, -1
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
			substream.compareWithUsualPeak(&state.newSubstreamPeaksByColumn[c], &r.wholeStream.activity)
		}
		if substream.currentLogRate > 0 && s.model.findsShortBursts {
			substream.compareWithUsualShortPeak(&state.newSubstreamShortPeaksByColumn[c], &r.wholeStream.activity)
		}
		substream.endQuietIncident(r.eventMillis, s.model.spec.Anomalies.Alerts)
		isScored := !s.model.hasKey() || c == keySubstream
		if isScored && substream.burstSurprise > 0 && (r.burstingSubstreamIndex < 0 || s.isFiner(c, r.burstingSubstreamIndex)) {
			r.burstingSubstreamIndex = c
		}
	}
}

// loadSubstream reads the rate statistics of one key, category value or whole stream from position at of the batch's table rows. It counts
// the current row, at time t, in the copy only.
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
	usual := s.usualPeakLogRate(&s.rate, peers, s.expectedRowCount(all))
	s.currentLogRate, s.usualPeakRowCount = logRateOfCount(s.recentRowCount), countOfLogRate(usual)
	s.burstSurprise = float64(burstSlope * max(s.currentLogRate-usual-ordinaryLogRateRise, 0))
	s.extendBusyPeriod(s.usualPeakRowCount)
}

// storeSubstreams writes the rates that the current row has updated back to the table. A row of a burst is not counted in less specific
// groups of rows, so an attack from one address does not also appear as a burst of all failed logins. A row that has joined the
// incident of a shared value is counted for that value, and not in less specific groups.
func (s *Stepper) storeSubstreams() {
	r, state := &s.currentSubstreams, s.currentBursts()
	owner := r.burstingSubstreamIndex
	if r.sharedSubstreamIndex >= 0 {
		owner = r.sharedSubstreamIndex
	}
	if r.wholeStream.tableRow != nil {
		r.wholeStream.store(r.wholeStream.tableRow, s.state.decayTick)
	}
	for c := range r.byColumn {
		substream := &r.byColumn[c]
		if substream.tableRow == nil || (owner >= 0 && s.isFiner(owner, c)) {
			continue
		}
		if substream.currentLogRate > 0 {
			substream.raisePeak(&substream.rate, substream.currentLogRate, &state.newSubstreamPeaksByColumn[c])
			if s.model.findsShortBursts {
				substream.raiseShortPeak(&state.newSubstreamShortPeaksByColumn[c])
			}
		}
		substream.store(substream.tableRow, s.state.decayTick)
	}
	if r.hasEventTime {
		state.addTime(r.eventMillis)
	}
}

// ownPeakTerm returns the score component for a key whose rate is above the mean of its own past peak rates, even if the rate is too low
// for a burst. The result is negative or zero if the rate is not far enough above that mean.
func (s *substreamOfRow) ownPeakTerm() float64 {
	known := s.halfDaysOfHistory / (s.halfDaysOfHistory + knownHalfDays)
	return ownPeakSlope * known * (s.currentLogRate - s.meanPeakLogRate - ownPeakLogRateRise)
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
	// A burst repeats the same values, so its rows look common and may have a negative score. Cancel that negative score, or only a part of
	// it if term is below 1.
	term += float64(min(term, 1) * max(-score, 0))
	t := &terms[s.model.scoreIndexBySubstream[c]]
	if term > t.Score {
		t.Kind = Burst
	}
	t.Score += term
}

// assignIncident adds example i to an incident, and returns its membership. The incident belongs to the example's key, to one of its
// category values, or to the whole stream. The example joins if it is unusual, or if it is in a burst that already has an incident.
// Otherwise the result is zero. largest is the index of the example's largest score component, and tailOfValues is its tail probability
// without bursts.
func (s *Stepper) assignIncident(i, largest int, tailOfValues float64, look []engine.Lookup) incidentMembership {
	r := &s.currentSubstreams
	c := r.burstingSubstreamIndex
	unusual := IsWithinBudget(s.model.spec, s.tailProbabilities[i])
	isRequest := !s.stateChanged && s.ratesOfScoredRows == nil
	s.shareRow(i, largest, unusual, look)
	switch {
	case r.sharedSubstreamIndex >= 0:
		c = r.sharedSubstreamIndex
	case c >= 0 && r.byColumn[c].isMostlyShared() && !isRequest: // the burst already has an incident elsewhere
		c, r.burstingSubstreamIndex = -1, -1
		unusual = IsWithinBudget(s.model.spec, tailOfValues)
	}
	if !unusual && (c < 0 || r.byColumn[c].incident.id == 0) {
		return incidentMembership{}
	}
	if c < 0 {
		if s.hasKey(i) {
			largest = s.model.keyTerm()
		}
		c = slices.Index(s.model.scoreIndexBySubstream, largest)
	}
	if c < 0 || r.byColumn[c].tableRowID == noSubstream {
		c = anyRow
	}
	member := r.byColumn[c].joinIncident(r.eventMillis, unusual)
	member.substreamIndex = c
	// Normally only a few rows of an incident are alerts. In two cases, every unusual row is an alert. The first is a prediction request,
	// whose client may not have seen the earlier alerts. The second is a row without an event time, which may be unrelated to the earlier
	// rows.
	if isRequest || !r.hasEventTime {
		member.isAlert = unusual
	}
	return member
}
