package forecast

import (
	"cmp"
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
	// the label looks like a count; beyond mostGaps, they always are. Irregular series also need leastRowsPerSeries rows on average.
	leastGaps, mostGapsOfAnyLabel, mostGaps = 0.1, 0.9, 0.98
	// A table lists its rows of 0 if it has this many for each missing row. Fewer may be sales that a return has cancelled.
	zerosPerGap = 0.2
	// A label is a measurement if this share of its values is negative, or if it has manyValues values, all far from 0.
	leastNegatives, manyValues = 1.0 / 3, 20
	// A label looks like a count, whatever its name, if it has only whole numbers and this share of them is 1.
	leastOnes = 1.0 / 3
)

// levelWords are the words in a label's name that suggest a state, which has a value even if no row reports it. Durations and scores
// are not among them, because they are often sums.
var levelWords = strings.Fields("temperature temp celsius fahrenheit price rate ratio percent pct level pressure humidity speed voltage " +
	"balance close index rating age latency mean avg average median")

const missingRowsRemedy = "if a missing row means 0, write learn --fill-zeros or series.missing: zero; " +
	"if its label is unknown, write learn --fill-zeros=false or series.missing: unknown; in Python, fill_zeros=True or False"

// AsksForMissingRows reports whether err refuses a job because it does not say what a step without a row means.
func AsksForMissingRows(err error) bool {
	var in *tidemill.InputError
	return errors.As(err, &in) && in.Remedy == missingRowsRemedy
}

// checkSteps returns an error if the sample's series lack many rows that may be rows of 0 and the job does not say, or if their newest date
// looks mistyped. found is the result of DetectSeries. If that has no series only because of their gaps, and the job says that those are
// unknown, the result has them. A job with rows of 0 is not checked, because its pipe holds back stray dates.
func (x *seriesSample) checkSteps(found tidemill.SeriesSpec) (_ tidemill.SeriesSpec, notes []string, err error) {
	if x.s.Series.Missing == tidemill.MissingIsZero || x.s.Series.Sum || len(x.table.Times) == 0 {
		return found, nil, nil
	}
	sparse := found
	if !found.On() {
		sparse = x.seriesWithGaps()
	}
	if !sparse.On() {
		return found, nil, nil
	}
	c, err := x.readCoverage(&sparse)
	if err != nil || c.rows == 0 || (!found.On() && x.areEvents(c)) {
		return found, nil, err
	}
	var gaps, stray string
	if x.s.Series.Missing == spec.MissingIsUnknown {
		found = sparse
	} else {
		gaps, err = x.explainGaps(&sparse, c)
	}
	if !found.On() {
		return found, nil, err
	}
	stray, strayErr := c.findStrayDate()
	return found, withoutEmpty(gaps, stray), cmp.Or(strayErr, err)
}

func withoutEmpty(notes ...string) []string {
	return slices.DeleteFunc(notes, func(note string) bool { return note == "" })
}

// areEvents reports whether irregular series have too few rows to be forecast.
func (x *seriesSample) areEvents(c *coverage) bool {
	most := mostGapsOfAnyLabel
	if x.s.Series.Missing == "" && (isNamedLikeCount(x.s) || x.holdsSmallCounts()) {
		most = mostGaps
	}
	return c.rows < leastRowsPerSeries*len(c.spans) || c.shareOfGaps() > most
}

// explainGaps returns an error if the series s lack many rows that may be rows of 0, and a note if the labels show that they are not.
func (x *seriesSample) explainGaps(s *tidemill.SeriesSpec, c *coverage) (note string, err error) {
	if c.shareOfOwnGaps() < leastGaps {
		return "", nil
	}
	why := x.whyNotZero(c)
	if why == "" {
		return "", tidemill.Invalid("the rows are %s series%s, but %.0f %% of their steps have no row, and %q is rarely or never 0", missingRowsRemedy,
			seriesFrequencyName(s.Step), describeSeriesKey(s.By), 100*c.shareOfGaps(), x.s.Label.Column)
	}
	return fmt.Sprintf("%.0f %% of the steps have no row. They count as unknown and not as 0, because %q %s", 100*c.shareOfGaps(), x.s.Label.Column, why), nil
}

func isNamedLikeCount(s *tidemill.Spec) bool {
	return isNamedLikeSales(s) || hasWord(wordsOf(s.Label.Column), countWords)
}

// holdsSmallCounts reports whether the labels are positive whole numbers, and often 1, as the counts of rare events are.
func (x *seriesSample) holdsSmallCounts() bool {
	ones := 0
	for _, label := range x.labels {
		switch {
		case label < 1 || label != math.Trunc(label):
			return false
		case label == 1:
			ones++
		}
	}
	return float64(ones) >= leastOnes*float64(len(x.labels))
}

// whyNotZero returns what shows that the label is not 0 in the steps without a row, or "" if nothing does.
func (x *seriesSample) whyNotZero(c *coverage) string {
	labels := slices.Sorted(slices.Values(x.labels))
	negatives, _ := slices.BinarySearch(labels, 0)
	gaps, words := c.shareOfOwnGaps(), wordsOf(x.s.Label.Column)
	least, median := labels[0], labels[len(labels)/2]
	switch {
	case float64(c.zeros) >= zerosPerGap*float64(c.rows)*gaps/(1-gaps):
		return "has rows of 0"
	case hasWord(words, []string{"total", "sum"}), isNamedLikeCount(x.s) && !hasWord(words[len(words)-1:], levelWords):
		return ""
	case hasWord(words, levelWords) && !x.holdsSmallCounts():
		return "has the name of a measurement"
	case float64(negatives) >= leastNegatives*float64(len(labels)):
		return "is often negative"
	case least > 2*(median-least) && len(slices.Compact(labels)) >= manyValues:
		return "is always far from 0"
	}
	return ""
}

// seriesWithGaps returns the sample's series if they are too irregular for DetectSeries. The result is not On if there are none.
func (x *seriesSample) seriesWithGaps() tidemill.SeriesSpec {
	found := x.s.Series
	x.inferSparseStep(&found)
	if !found.On() {
		return found
	}
	steps := x.stepsOfRows(&found)
	key := x.findSparseKey(steps, found.By != nil, sparseRepeats)
	if key == nil && isNamedLikeCount(x.s) {
		key = x.findSparseKey(steps, found.By != nil, leastRepeats)
	}
	if key == nil {
		return tidemill.SeriesSpec{}
	}
	found.By = key.by
	return found
}
