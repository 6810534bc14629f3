package detector

import "github.com/tidemill/tidemill/internal/compute/engine"

// This file decides, with edition.SharedIncidents, whether a row belongs to an event that many keys share, such as an outage that makes all
// hosts log one message. Such a row joins the incident of that value, and not the incident of its own key. No score is raised for it.

const (
	// A value surges if it is in a burst, or if its share of the recent rows is more than surgeFactor times its share of the earlier rows.
	surgeFactor = 8
	// A value is shared if it has more than sharedFactor times as many recent rows as the row's own key can have given it.
	sharedFactor = 2.5
)

// shareRow sets sharedSubstreamIndex if example i has a surging value in common with other keys. In a job without a key, the finest value
// that is in a burst takes the key's place. largest is the index of the example's largest score component.
func (s *Stepper) shareRow(i, largest int, unusual bool, look []engine.Lookup) {
	r := &s.currentSubstreams
	source := r.burstingSubstreamIndex
	if s.hasKey(i) {
		source = keySubstream
	}
	if !s.model.sharesIncidents || source < 0 {
		return
	}
	key := &r.byColumn[source]
	for c, term := range s.model.scoreIndexBySubstream {
		value := &r.byColumn[c]
		// A value that has no incident yet must explain the row. Otherwise any value that surges would group unrelated unusual rows.
		explainsRow := r.burstingSubstreamIndex >= 0 || (unusual && term == largest)
		if value.incident.id == 0 && !explainsRow {
			continue
		}
		if !s.isFiner(source, c) || !value.surges(&r.wholeStream.activity) {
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
