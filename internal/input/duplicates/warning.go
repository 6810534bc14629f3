package duplicates

import (
	"fmt"
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file distinguishes rows that were appended more than once from rows that are equal by chance.

const (
	leastCopies = 20  // minimum number of duplicate rows in the sample for a warning
	copiesShare = 100 // a warning also needs at least one duplicate per this many rows
	mostPasses  = 64  // data that was appended up to this many times is recognized as repeated
)

// A tally holds the statistics of a sample that decide whether to warn about duplicate rows.
type tally struct {
	rowCount               int                 // number of sampled rows, including duplicates
	trainedCopies          int                 // number of duplicate rows that the job trains on
	rowsCopiedInSameOrder  int                 // number of distinct rows that recur after the same preceding row
	rowsByOccurrences      [mostPasses + 2]int // element k is the number of distinct rows that occur k times
	distinctValuesByColumn []int
}

func (s *sample) count() *tally {
	t := &tally{}
	for _, r := range s.rowsByHash {
		t.rowCount += r.occurrences
		t.trainedCopies += r.trainedCopies
		if r.hasCopyInSameOrder {
			t.rowsCopiedInSameOrder++
		}
		if r.occurrences < len(t.rowsByOccurrences) {
			t.rowsByOccurrences[r.occurrences]++
		}
	}
	return t
}

// countValues counts the distinct values of each column, and stores the numbers in t.
func (s *sample) countValues(t *tally) {
	values := make(map[uint64]bool, len(s.rowsByHash))
	for k := range s.schema.NumFields() {
		clear(values)
		for _, r := range s.rowsByHash {
			values[r.cellHashes[k]] = true
		}
		t.distinctValuesByColumn = append(t.distinctValuesByColumn, len(values))
	}
}

// warning returns the warning about duplicate rows, or "". share is the fraction of the topic's rows that were checked. A duplicate is
// found only if its original was checked too, so the observed rate of duplicates is too low by that factor.
func (s *sample) warning(share float64) string {
	t, distinct := s.count(), len(s.rowsByHash)
	copies, least := t.rowCount-distinct, max(leastCopies, int(share*float64(t.rowCount))/copiesShare)
	if t.trainedCopies < least {
		return ""
	}
	s.countValues(t)
	id := s.likelyIDColumn(t)
	mostlyDistinct := 4*distinct >= t.rowCount
	resent := mostlyDistinct && (id != "" || 3*t.rowsCopiedInSameOrder >= copies)
	// Rows that come in groups, such as the flights of one day, can also look like a little data that was appended again. So repeated
	// appends must explain a third of the duplicates. Less is required if only part of the topic was checked, because repeated appends are
	// then harder to tell from chance.
	if !resent && t.copiesBeyondChance(distinct) < max(least, int(share*share*float64(copies))/3) {
		return ""
	}
	count := numtext.Count(int64(copies))
	if s.samplingMask != 0 {
		count = "about " + numtext.Count(int64(float64(copies)/float64(t.rowCount)*float64(s.rowsRead)))
	}
	remedy := "Append each row once, to a new topic"
	if id != "" {
		remedy += fmt.Sprintf(", or give the job dedup: {column: %s} and a time column", id)
	}
	return fmt.Sprintf("rows are repeated: %s of %s checked rows are exact duplicates of another row. The model has learned such rows before it is "+
		"tested on them, so they are not unseen, and its losses are too low. %s. To measure the true loss, run tidemill evaluate on other rows",
		count, numtext.Count(int64(s.rowsRead)), remedy)
}

// copiesBeyondChance estimates the number of duplicate rows that arose because the same data was appended several times, in any order.
func (t *tally) copiesBeyondChance(distinct int) (copies int) {
	// Data that lists all combinations of a few values also repeats each row equally often, say k times. It differs from data that was
	// appended k times in two ways: it holds most of the possible combinations, and it has no surplus of rows that occur 2k times.
	combinations := 1.0
	for _, n := range t.distinctValuesByColumn {
		combinations *= float64(n)
	}
	for k := 2; k <= mostPasses; k++ {
		if combinations >= 4*float64(distinct) || (2*k <= mostPasses && t.excessRows(2*k) > 0) {
			copies += (k - 1) * t.excessRows(k)
		}
	}
	return copies
}

// excessRows returns the number of rows that occur k times, less the number that chance explains.
//
// If rows are drawn independently, from any distribution, their counts are a mixture of Poisson distributions. The expected
// number n(k) of rows that occur k times then satisfies n(k)² ≤ (k+1)/k · n(k-1) · n(k+1). A history that was appended k times
// makes a peak at k, which breaks that bound. Each n is moved by three standard errors in favour of chance.
func (t *tally) excessRows(k int) int {
	atMost := func(n int) float64 { return float64(n) + 3*math.Sqrt(float64(n)) + 5 }
	atLeast := float64(t.rowsByOccurrences[k]) - 3*math.Sqrt(float64(t.rowsByOccurrences[k]))
	bound := math.Sqrt(float64(k+1) / float64(k) * atMost(t.rowsByOccurrences[k-1]) * atMost(t.rowsByOccurrences[k+1]))
	return int(max(0, atLeast-bound))
}

// likelyIDColumn returns a column that seems to identify rows, because its values repeat almost only in duplicate rows, or "". It prefers
// texts and integers to times and measurements.
func (s *sample) likelyIDColumn(t *tally) (name string) {
	for k, values := range t.distinctValuesByColumn {
		// Estimate how many different rows share a value in this column. Sampling keeps both rows of such a pair less often than it keeps a
		// pair of identical rows, so the count is divided by the sampling rate.
		shared := float64(len(s.rowsByHash) - values)
		if s.samplingMask != 0 {
			shared = (shared + 3) / s.rate()
		}
		if 20*shared > float64(t.rowCount-len(s.rowsByHash)) {
			continue
		}
		// Skip this column if the other columns are mostly constant. Rows that share a value in it are then equal by
		// chance.
		others, commonest := map[uint64]int{}, 0
		for h, r := range s.rowsByHash {
			others[h-r.cellHashes[k]] += r.occurrences
			commonest = max(commonest, others[h-r.cellHashes[k]])
		}
		if 4*commonest > 3*t.rowCount {
			continue
		}
		f := s.schema.Field(k)
		name = f.Name
		if f.Type.ID() == arrow.STRING || arrow.IsInteger(f.Type.ID()) {
			break
		}
	}
	return name
}
