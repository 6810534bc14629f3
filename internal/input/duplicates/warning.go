package duplicates

import (
	"fmt"
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// These limits decide whether a sample has enough duplicate rows for a warning, and whether the duplicates arose by chance.

const (
	leastCopies = 20  // minimum number of duplicate rows in the sample for a warning
	copiesShare = 100 // a warning also needs at least one duplicate per this many rows
	mostPasses  = 64  // data that was appended up to this many times is recognized as repeated
)

// A duplicateStats holds the statistics of a sample that decide whether to warn about duplicate rows.
type duplicateStats struct {
	rowCount                         int                 // number of sampled rows, including duplicates
	rowsRepeatedAfterSamePredecessor int                 // number of distinct rows that occurred twice right after the same row, as when a batch is sent again
	rowCountByOccurrences            [mostPasses + 2]int // element k is the number of distinct rows that occur k times
	distinctValueCountByColumn       []int
}

func (s *sample) count() *duplicateStats {
	t := &duplicateStats{}
	for _, r := range s.rowsByHash {
		t.rowCount += r.occurrences
		if r.repeatsAfterSamePredecessor {
			t.rowsRepeatedAfterSamePredecessor++
		}
		if r.occurrences < len(t.rowCountByOccurrences) {
			t.rowCountByOccurrences[r.occurrences]++
		}
	}
	return t
}

// countValues counts the distinct values of each column, and stores the numbers in t.
func (s *sample) countValues(t *duplicateStats) {
	values := make(map[uint64]bool, len(s.rowsByHash))
	for k := range s.schema.NumFields() {
		clear(values)
		for _, r := range s.rowsByHash {
			values[r.cellHashes[k]] = true
		}
		t.distinctValueCountByColumn = append(t.distinctValueCountByColumn, len(values))
	}
}

// warning returns a message if too many rows are duplicates, and otherwise "". share is the fraction of the job's rows that were checked.
// A smaller share lowers the threshold, because a duplicate is found only if its original was checked too.
func (s *sample) warning(share float64) string {
	t, distinct := s.count(), len(s.rowsByHash)
	copies, least := t.rowCount-distinct, max(leastCopies, int(share*float64(t.rowCount))/copiesShare)
	if copies < least {
		return ""
	}
	s.countValues(t)
	id := s.likelyIDColumn(t)
	mostlyDistinct := 4*distinct >= t.rowCount
	resent := mostlyDistinct && (id != "" || 3*t.rowsRepeatedAfterSamePredecessor >= copies)
	// Rows can also be equal by chance. Without direct evidence that rows were sent again, warn only if at least a third of the duplicates
	// are in excess of chance. That fraction is lower if only part of the topic was checked.
	if !resent && t.copiesBeyondChance(distinct) < max(least, int(share*share*float64(copies))/3) {
		return ""
	}
	count := numtext.Count(int64(copies))
	if s.hashSamplingMask != 0 {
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

// oftenRepeatedID returns the name of a text or integer column that identifies the rows, if at least a quarter of them are duplicates.
// Otherwise it returns "".
func (s *sample) oftenRepeatedID() string {
	t := s.count()
	if 4*len(s.rowsByHash) > 3*t.rowCount {
		return ""
	}
	s.countValues(t)
	if fields, _ := s.schema.FieldsByName(s.likelyIDColumn(t)); len(fields) > 0 && isTextOrInteger(fields[0]) {
		return fields[0].Name
	}
	return ""
}

func isTextOrInteger(f arrow.Field) bool {
	return f.Type.ID() == arrow.STRING || arrow.IsInteger(f.Type.ID())
}

// copiesBeyondChance estimates the number of duplicate rows that arose because the same data was appended several times, in any order.
func (t *duplicateStats) copiesBeyondChance(distinct int) (copies int) {
	// Count the possible combinations of the columns' values. If the data holds a large share of them, its rows may repeat by design, as in
	// a full grid of experiments, and not because they were appended again.
	combinations := 1.0
	for _, n := range t.distinctValueCountByColumn {
		combinations *= float64(n)
	}
	for k := 2; k <= mostPasses; k++ {
		if combinations >= 4*float64(distinct) || (2*k <= mostPasses && t.excessRows(2*k) > 0) {
			copies += (k - 1) * t.excessRows(k)
		}
	}
	return copies
}

// excessRows estimates how many more distinct rows occur exactly k times than chance would explain. Data that was appended k times has many
// such rows.
//
// If rows are drawn independently, from any distribution, their counts are a mixture of Poisson distributions. The expected number n(k) of
// rows that occur k times then satisfies n(k)² ≤ (k+1)/k · n(k-1) · n(k+1). The result is the amount by which n(k) exceeds that bound,
// after each n is moved by three standard errors in favour of chance.
func (t *duplicateStats) excessRows(k int) int {
	atMost := func(n int) float64 { return float64(n) + 3*math.Sqrt(float64(n)) + 5 }
	atLeast := float64(t.rowCountByOccurrences[k]) - 3*math.Sqrt(float64(t.rowCountByOccurrences[k]))
	bound := math.Sqrt(float64(k+1) / float64(k) * atMost(t.rowCountByOccurrences[k-1]) * atMost(t.rowCountByOccurrences[k+1]))
	return int(max(0, atLeast-bound))
}

// likelyIDColumn returns the name of a column that seems to be a row ID: two rows with the same value in the column are almost always exact
// duplicates. It prefers text and integer columns to times and measurements. It returns "" if no column qualifies.
func (s *sample) likelyIDColumn(t *duplicateStats) (name string) {
	for k, values := range t.distinctValueCountByColumn {
		// In an ID column, distinct rows rarely have the same value. shared is the number of distinct rows that repeat the value of another
		// row. Sampling makes this number too low, so it is then scaled up.
		shared := float64(len(s.rowsByHash) - values)
		if s.hashSamplingMask != 0 {
			shared = (shared + 3) / s.rate()
		}
		if 20*shared > float64(t.rowCount-len(s.rowsByHash)) {
			continue
		}
		// Group the rows by the values of all other columns. If one group has more than three quarters of the rows, this column is nearly
		// the only one that varies. Rows with the same value in it are then usually duplicates, even if it is not an ID.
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
		if isTextOrInteger(f) {
			break
		}
	}
	return name
}
