package duplicates

import (
	"fmt"
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file tells copies from rows that are equal by chance.

const (
	leastCopies = 20  // minimum number of copies in the sample for a warning
	copiesShare = 100 // a warning also needs at least one copy per this many rows
	mostPasses  = 64  // largest number of occurrences that can show a repeated history
)

// tally summarizes a sample.
type tally struct {
	rows    int                 // number of rows, including copies
	trained int                 // number of copies that the job trains on
	inOrder int                 // number of distinct rows with a copy that follows the same row as its original
	byCount [mostPasses + 2]int // byCount[k] is the number of distinct rows that occur k times
	values  []int               // number of distinct values in each column
}

func (s *sample) count() *tally {
	t := &tally{}
	for _, r := range s.rows {
		t.rows += r.count
		t.trained += r.trained
		if r.inOrder {
			t.inOrder++
		}
		if r.count < len(t.byCount) {
			t.byCount[r.count]++
		}
	}
	return t
}

// countValues fills in t.values.
func (s *sample) countValues(t *tally) {
	values := make(map[uint64]bool, len(s.rows))
	for k := range s.schema.NumFields() {
		clear(values)
		for _, r := range s.rows {
			values[r.cells[k]] = true
		}
		t.values = append(t.values, len(values))
	}
}

// warning returns the result of Check. share is the share of the topic's rows that were added. Both rows of a pair must be among
// them, so the share of copies appears that much smaller.
func (s *sample) warning(share float64) string {
	t, distinct := s.count(), len(s.rows)
	copies, least := t.rows-distinct, max(leastCopies, int(share*float64(t.rows))/copiesShare)
	if t.trained < least {
		return ""
	}
	s.countValues(t)
	id := s.likelyIDColumn(t)
	mostlyDistinct := 4*distinct >= t.rows
	resent := mostlyDistinct && (id != "" || 3*t.inOrder >= copies)
	// Rows that come in groups, such as the flights of one day, also make small peaks. A history explains most of the copies,
	// but the fewer rows are read, the flatter its peak is.
	if !resent && t.copiesBeyondChance(distinct) < max(least, int(share*share*float64(copies))/3) {
		return ""
	}
	count := numtext.Count(int64(copies))
	if s.mask != 0 {
		count = "about " + numtext.Count(int64(float64(copies)/float64(t.rows)*float64(s.read)))
	}
	remedy := "Append each row once, to a new topic"
	if id != "" {
		remedy += fmt.Sprintf(", or give the job dedup: {column: %s} and a time column", id)
	}
	return fmt.Sprintf("rows are repeated: %s of %s checked rows are exact duplicates of another row. The model has learned such rows before it is "+
		"tested on them, so they are not unseen, and its losses are too low. %s. To measure the true loss, run tidemill evaluate on other rows",
		count, numtext.Count(int64(s.read)), remedy)
}

// copiesBeyondChance returns the number of copies that belong to a history which was appended several times, in any order.
func (t *tally) copiesBeyondChance(distinct int) (copies int) {
	// A grid or a cycle of a few values also repeats its rows equally often. It holds most combinations of these values, and
	// has no rows that were equal before they were repeated.
	combinations := 1.0
	for _, n := range t.values {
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
	atLeast := float64(t.byCount[k]) - 3*math.Sqrt(float64(t.byCount[k]))
	bound := math.Sqrt(float64(k+1) / float64(k) * atMost(t.byCount[k-1]) * atMost(t.byCount[k+1]))
	return int(max(0, atLeast-bound))
}

// likelyIDColumn returns a column whose values repeat almost only in copies, or "". It prefers texts and integers to times and measurements.
func (s *sample) likelyIDColumn(t *tally) (name string) {
	for k, values := range t.values {
		// Two different rows with the same value are both selected less often than two copies, by the factor s.rate.
		shared := float64(len(s.rows) - values)
		if s.mask != 0 {
			shared = (shared + 3) / s.rate()
		}
		if 20*shared > float64(t.rows-len(s.rows)) {
			continue
		}
		// Skip this column if the other columns are mostly constant. Rows that share a value in it are then equal by
		// chance.
		others, commonest := map[uint64]int{}, 0
		for h, r := range s.rows {
			others[h-r.cells[k]] += r.count
			commonest = max(commonest, others[h-r.cells[k]])
		}
		if 4*commonest > 3*t.rows {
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
