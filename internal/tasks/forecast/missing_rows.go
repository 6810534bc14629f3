package forecast

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// This file decides what a step without a row means, for a job that does not state series.missing. Its label is unknown if the rows show
// that. If it may be 0, the job is refused.

const (
	// Series lack many rows from the share leastGaps of their steps on. Beyond mostGapsOfAnyLabel, the rows are taken for events, unless
	// the label has the name of a count; beyond mostGaps, they always are. Irregular series also need leastRowsPerSeries rows on average.
	leastGaps, mostGapsOfAnyLabel, mostGaps = 0.1, 0.9, 0.98
	// A table lists its rows of 0 if it has this many for each missing row. Fewer may be sales that a return has cancelled.
	zerosPerGap = 0.2
	// A label is a measurement if this share of its values is negative, or if it has manyValues values, all far from 0.
	leastNegatives, manyValues = 0.1, 20
)

// levelWords are the words in a label's name that suggest a state, which has a value even if no row reports it.
var levelWords = strings.Fields("temperature temp celsius fahrenheit price rate ratio percent pct level pressure humidity speed voltage " +
	"balance close index score rating stars age duration latency mean avg average median")

const missingRowsRemedy = "if a missing row means 0, write learn --fill-zeros or series.missing: zero; " +
	"if its label is unknown, write learn --fill-zeros=false or series.missing: unknown; in Python, fill_zeros=True or False"

// AsksForMissingRows reports whether err refuses a job because it does not say what a step without a row means.
func AsksForMissingRows(err error) bool {
	var in *tidemill.InputError
	return errors.As(err, &in) && in.Remedy == missingRowsRemedy
}

// settleMissingRows returns an error if the sample's series lack many rows that may be rows of 0, and the job does not say. If the labels
// show that those rows are unknown, it returns a note. found is the result of DetectSeries. If that has no series only because of these
// gaps, and the job says that they are unknown, the result has them.
func (x *seriesSample) settleMissingRows(found tidemill.SeriesSpec) (_ tidemill.SeriesSpec, note string, err error) {
	stated := x.s.Series.Missing
	if stated == tidemill.MissingIsZero || x.s.Series.Sum || len(x.table.Times) == 0 {
		return found, "", nil
	}
	sparse, ids := x.seriesWithGaps(found)
	if !sparse.On() {
		return found, "", nil
	}
	steps := x.stepsOfRows(&sparse)
	gaps, most := shareOfGaps(sparse.Step, steps, ids), mostGapsOfAnyLabel
	if stated == "" && isNamedLikeCount(x.s) {
		most = mostGaps
	}
	if gaps > most && !found.On() {
		return found, "", nil
	}
	if stated == spec.MissingIsUnknown {
		return sparse, "", nil
	}
	ownGaps := shareOfOwnGaps(sparse.Step, steps, ids)
	switch why := x.whyNotZero(ownGaps); {
	case ownGaps < leastGaps:
	case why == "":
		err = tidemill.Invalid("the rows are %s series%s, but %.0f %% of their steps have no row, and %q is rarely or never 0", missingRowsRemedy,
			seriesFrequencyName(sparse.Step), describeSeriesKey(sparse.By), 100*gaps, x.s.Label.Column)
	case found.On():
		note = fmt.Sprintf("%.0f %% of the steps have no row. They count as unknown and not as 0, because %q %s", 100*gaps, x.s.Label.Column, why)
	}
	return found, note, err
}

func isNamedLikeCount(s *tidemill.Spec) bool {
	return isNamedLikeSales(s) || hasWord(wordsOf(s.Label.Column), countWords)
}

// whyNotZero returns what shows that the label is not 0 in the steps without a row, or "" if nothing does. gaps is their share.
func (x *seriesSample) whyNotZero(gaps float64) string {
	labels := slices.Sorted(slices.Values(x.labels))
	negatives, _ := slices.BinarySearch(labels, 0)
	positivesFrom, _ := slices.BinarySearch(labels, math.SmallestNonzeroFloat64)
	n, words := float64(len(labels)), wordsOf(x.s.Label.Column)
	least, median := labels[0], labels[len(labels)/2]
	switch {
	case float64(positivesFrom-negatives) >= zerosPerGap*n*gaps/(1-gaps):
		return "has rows of 0"
	case isNamedLikeCount(x.s) && !hasWord(words[len(words)-1:], levelWords):
		return ""
	case hasWord(words, levelWords):
		return "has the name of a measurement"
	case float64(negatives) >= leastNegatives*n:
		return "is often negative"
	case least > 2*(median-least) && len(slices.Compact(labels)) >= manyValues:
		return "is always far from 0"
	}
	return ""
}

// seriesWithGaps returns the sample's series, even if they are too irregular for DetectSeries, and the series of each row. The result is
// not On if there are none.
func (x *seriesSample) seriesWithGaps(found tidemill.SeriesSpec) (_ tidemill.SeriesSpec, ids []uint64) {
	if found.On() {
		return found, x.seriesIDs(slices.DeleteFunc(slices.Clone(x.table.Columns), func(c column) bool { return !slices.Contains(found.By, c.Name) }))
	}
	found = x.s.Series
	x.inferSparseStep(&found)
	if !found.On() {
		return found, nil
	}
	steps := x.stepsOfRows(&found)
	key := x.findSparseKey(steps, found.By != nil, sparseRepeats)
	if key == nil && isNamedLikeCount(x.s) {
		key = x.findSparseKey(steps, found.By != nil, leastRepeats)
	}
	if key == nil || len(key.ids) < leastRowsPerSeries*key.series {
		return tidemill.SeriesSpec{}, nil
	}
	found.By = key.by
	return found, key.ids
}

// shareOfOwnGaps is like shareOfGaps, but omits the steps that all series lack, such as holidays. Of a single series, it omits only the first
// and the last row, whose dates may be wrong.
func shareOfOwnGaps(step tidemill.Span, steps []int64, ids []uint64) float64 {
	open := slices.Compact(slices.Sorted(slices.Values(steps)))
	if countDistinct(ids) == 1 {
		if len(open) >= enoughTimes {
			open = open[1 : len(open)-1]
		}
		return shareOfGaps(step, open, ids[:len(open)])
	}
	ranks := make([]int64, len(steps))
	for i, n := range steps {
		rank, _ := slices.BinarySearch(open, n)
		ranks[i] = int64(rank)
	}
	return shareOfGaps(tidemill.Span{Months: 1}, ranks, ids) // ranks, like months, have no times of the week
}
