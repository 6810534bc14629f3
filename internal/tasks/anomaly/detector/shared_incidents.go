package detector

import "github.com/tidemill/tidemill/internal/compute/engine"

// This file decides whether a row belongs to an event that many keys share, such as an outage that makes all
// hosts log one message. Such a row joins the incident of that value, and not the incident of its own key. No score is raised for it.
//
// # Incidents
//
// A substream's open incident is in its row of rates, so a pipe that continues from a version gives the job's ids and alerts. A burst
// starts where its substream last had less than twice the rate of its usual peak. Messages and lines are only in the job's progress, so a
// version holds none.
//
// A job with a key also counts the rates of category values, but only to group rows. A value surges in a burst, or at eight times its
// earlier share of the rows. A row of a key, or of a finer value's burst, joins the incident of a surging value under these conditions.
//
//   - the value has 2.5 times the key's rows, in both counts (without it, during tuning: attacks that follow each other merge)
//   - the value is a main reason of the row, or 45 % of its rows are from keys above their usual peaks (without it, during tuning: a
//     release's new number hides 5 of 12 attacks)
//   - a value with an open incident comes first (without it, during tuning: an outage with three messages is six incidents instead of
//     three)
//
// A key's burst that consists mostly of such rows opens no incident. Otherwise the ordinary rows within an outage raise 17 alerts.

const (
	// A value surges if it is in a burst, or if its share of the recent rows is more than surgeFactor times its share of the earlier rows.
	surgeFactor = 8
	// A value is shared if it has more than sharedFactor times as many recent rows as the row's own key can have given it.
	sharedFactor = 2.5
	// A value explains the bursts of keys if more than raisedShare of its recent rows are from keys above their usual peaks.
	raisedShare = 0.45
)

// shareRow sets sharedSubstreamIndex if example i has a surging value in common with other keys. In a job without a key, the finest value
// that is in a burst takes the key's place. largest is the index of the example's largest score component.
func (s *Stepper) shareRow(i, largest int, unusual bool, look []engine.Lookup) {
	if !s.model.sharesIncidents {
		return
	}
	s.countRaisedRow()
	r := &s.currentSubstreams
	substream := r.burstingSubstreamIndex
	if s.hasKey(i) {
		substream = keySubstream
	}
	if substream < 0 {
		return
	}
	key, terms := &r.byColumn[substream], s.FeatureContributions(i)
	for c, term := range s.model.scoreIndexBySubstream {
		value := &r.byColumn[c]
		if !s.isFiner(substream, c) || !value.surges(&r.wholeStream.activity) {
			continue
		}
		// The value must explain the row. Otherwise a harmless new value, such as a release's number, would take in unrelated attacks.
		isReason := unusual && terms[term].Score >= minorReason*terms[largest].Score
		raisesKeys := value.raisedRowCount > raisedShare*value.recentRowCount
		explainsBurst := raisesKeys && r.burstingSubstreamIndex >= 0
		continuesIncident := (raisesKeys || value.burstSurprise > 0) && !unusual && value.incident.id != 0
		if !isReason && !explainsBurst && !continuesIncident {
			continue
		}
		keyRowsWithValue := key.recentRowCount
		if s.hasKey(i) { // a busy key has many recent rows with other values
			at := s.pulledRowIndexes(i, keyBinTable, look)[s.model.features[term].firstHistogramIndex]
			keyRowsWithValue = min(keyRowsWithValue, max(s.pulledCountsByTable[keyBinTable][at], 0)+1)
		}
		if value.isShared(key, keyRowsWithValue) && (r.sharedSubstreamIndex < 0 || value.isBetterCause(&r.byColumn[r.sharedSubstreamIndex])) {
			r.sharedSubstreamIndex = c
		}
	}
	if r.sharedSubstreamIndex >= 0 {
		key.sharedRowCount++
	}
}

// countRaisedRow adds the current row to raisedRowCount in each substream that is coarser than one that is above its usual peak.
func (s *Stepper) countRaisedRow() {
	all, finest := s.currentSubstreams.byColumn, anyRow
	for c := range all {
		isRaised := all[c].currentLogRate > 0 && all[c].recentRowCount > all[c].usualPeakRowCount
		if isRaised && s.isFiner(c, finest) && (!s.model.hasKey() || c == keySubstream) {
			finest = c
		}
	}
	for c := range all {
		if s.isFiner(finest, c) {
			all[c].raisedRowCount++
		}
	}
}

// isShared reports whether most recent rows of the value s are from other keys than key, which has at most keyRows of them. That must also
// hold over shortMillis, because attacks that follow each other share their values over ten minutes.
func (s *substreamOfRow) isShared(key *substreamOfRow, keyRows float64) bool {
	shortKeyRows := min(keyRows, key.short.recentRowCount) - smoothingRows
	return s.recentRowCount > sharedFactor*keyRows && s.short.recentRowCount > sharedFactor*shortKeyRows
}

// isMostlyShared reports whether most recent rows of the substream belong to the incidents of shared values.
func (s *substreamOfRow) isMostlyShared() bool { return 2*s.sharedRowCount > s.recentRowCount }

// surges reports whether the substream has far more recent rows than usual. Unlike a burst, this needs only a few rows of a rare value.
func (s *substreamOfRow) surges(all *activity) bool {
	if s.currentLogRate == 0 {
		return false
	}
	return s.burstSurprise > 0 || s.recentRowCount > surgeFactor*s.earlierShare(all)*all.recentRowCount
}

// isBetterCause reports whether a row that shares the values of both substreams should join the incident of s. An open incident comes
// first, so that an event stays one incident. Otherwise the value with the larger share of recent rows among all its rows is the cause.
func (s *substreamOfRow) isBetterCause(other *substreamOfRow) bool {
	if isOpen := s.incident.id != 0; isOpen != (other.incident.id != 0) {
		return isOpen
	}
	return s.recentRowCount/s.decayedRowCount > other.recentRowCount/other.decayedRowCount
}
