package forecast

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"unicode"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/job/autospec"
)

// This file chooses the key under which the rows are the most regular series.

const (
	// mostCorrections is the share of the rows that may repeat a step of their series. Events that come at random have more
	// repeats, or else too many gaps to be regular.
	mostCorrections = 0.25
	// A key costs 1 for each gap in a series, repeatCost for each repeat, and seriesCost for each series. Merging two sparse
	// series closes up to three gaps for each repeat that it causes. A series of one row must cost more than a repeat, or
	// any column in which a correction differs would join the key.
	repeatCost, seriesCost = 4, 5
	// leastRowsPerSeries is the least mean number of rows per value of a key column.
	leastRowsPerSeries = 4
)

// keyRank says how much a column looks like an identifier. Of equally regular keys, the one with the lowest ranks wins.
type keyRank int

const (
	identifier keyRank = iota // text, or a number with a name such as store or shop_id
	denseCode                 // whole numbers with few gaps between them
	anyNumber
	notAKey // a measure, a revision or fractions
)

// Words in the names of columns.
var (
	entityWords   = strings.Fields("store shop branch site product item sku article part meter sensor device machine customer account region series")
	measureWords  = strings.Fields("price prices cents cost amount revenue discount quantity qty stock temperature eur usd gbp")
	revisionWords = strings.Fields("revision revised rev correction corrected amended restated")
)

// wordsOf splits a name such as unit_price or unitPrice into words in lower case.
func wordsOf(name string) []string {
	var spaced strings.Builder
	before := ' '
	for _, r := range name {
		if unicode.IsUpper(r) && unicode.IsLower(before) {
			spaced.WriteByte(' ')
		}
		spaced.WriteRune(unicode.ToLower(r))
		before = r
	}
	return strings.FieldsFunc(spaced.String(), func(r rune) bool { return !unicode.IsLetter(r) })
}

// hasWord reports whether any of the words is in the list.
func hasWord(words, list []string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return slices.Contains(list, w) })
}

// rank returns the rank of a column that has the given number of distinct values.
func (c *column) rank(distinct int) keyRank {
	words := wordsOf(c.Name)
	last := words[max(0, len(words)-1):]
	switch {
	case c.Fractions || hasWord(words, revisionWords):
		return notAKey
	case autospec.NameSuggestsID(c.Name) || hasWord(last, entityWords):
		return identifier
	case hasWord(last, measureWords) || c.Numeric && hasWord(words, measureWords):
		return notAKey
	case !c.Numeric:
		return identifier
	case c.High-c.Low < 2*float64(distinct):
		return denseCode
	}
	return anyNumber
}

func (c *column) distinct() int { return len(slices.Compact(slices.Sorted(slices.Values(c.Values)))) }

// keyCounts counts the rows of a table by their place in the series of a key.
type keyCounts struct {
	series  int // rows that begin a series
	next    int // rows that come one step after their series' previous row
	gaps    int // rows that come later
	repeats int // rows that have the step of their series' previous row
	// doubled counts the repeats in those series that repeat most of their steps. Such a series is several series.
	doubled int
}

func (c keyCounts) cost() int { return c.gaps + repeatCost*c.repeats + seriesCost*c.series }

// keyScan holds the rows of a table in the order of their steps.
type keyScan struct {
	order  []int   // row indexes
	steps  []int64 // step of each row
	series map[uint64]scannedSeries
}

type scannedSeries struct {
	last           int64
	steps, repeats int32
}

func (t *table) newKeyScan(grid series.Grid) *keyScan {
	s := &keyScan{order: make([]int, len(t.Times)), steps: make([]int64, len(t.Times)), series: map[uint64]scannedSeries{}}
	for i, ms := range t.Times {
		s.order[i], s.steps[i] = i, grid.StepAt(grid.NominalLocal(t.Clock, ms))
	}
	slices.SortStableFunc(s.order, func(a, b int) int { return cmp.Compare(s.steps[a], s.steps[b]) })
	return s
}

// count counts the rows under a key. It stops, and reports false, once the cost exceeds limit or there are too many repeats.
func (s *keyScan) count(key []column, limit int) (c keyCounts, complete bool) {
	clear(s.series)
	for _, i := range s.order {
		id := uint64(0)
		for k := range key {
			id = tidemill.Mix(id ^ key[k].Values[i])
		}
		at, seen := s.series[id]
		at.steps++
		switch {
		case !seen:
			c.series++
		case at.last == s.steps[i]:
			c.repeats++
			at.steps, at.repeats = at.steps-1, at.repeats+1
		case at.last == s.steps[i]-1:
			c.next++
		default:
			c.gaps++
		}
		at.last = s.steps[i]
		s.series[id] = at
		if c.cost() > limit || float64(c.repeats) > mostCorrections*float64(len(s.order)) {
			return c, false
		}
	}
	for _, at := range s.series {
		if at.steps >= fewTimes && float64(at.repeats) > leastRegular*float64(at.steps) {
			c.doubled += int(at.repeats)
		}
	}
	return c, true
}

// describeKey returns the series of a key, and whether each has one row per step, apart from corrections.
func (t *table) describeKey(key []column, c keyCounts) (detectedSeries, bool) {
	rows := float64(len(t.Times))
	found := detectedSeries{By: t.keyNamesInTableOrder(key), Series: c.series, Regular: float64(c.next) >= leastRegular*rows, Consecutive: float64(c.next) / rows}
	if float64(c.repeats) <= mostRepeats*rows {
		return found, true
	}
	found.Corrections = c.repeats
	return found, float64(c.doubled) <= mostRepeats*rows
}

// checkWholeKey returns the series that all of the table's columns identify, and whether each has one row per step.
func (t *table) checkWholeKey(grid series.Grid) (detectedSeries, bool) {
	c, complete := t.newKeyScan(grid).count(t.Columns, math.MaxInt)
	found, single := t.describeKey(t.Columns, c)
	return found, complete && single
}

// findBestKey returns the key of the lowest cost that includes the named columns, and whether its series have one row per step.
func (t *table) findBestKey(grid series.Grid, named []string) (detectedSeries, bool) {
	scan := t.newKeyScan(grid)
	given, columns, ranks := t.rankedKeyColumns(named, len(slices.Compact(slices.Sorted(slices.Values(scan.steps)))))
	var (
		best     []column
		counts   keyCounts
		bestRank keyRank
	)
	limit := math.MaxInt
	keys := [][]int{nil} // the keys of the current length, as ascending indexes into columns
	for range mostKeyLength + 1 {
		var longer [][]int
		for _, indexes := range keys {
			key, rank, next := slices.Clone(given), identifier, 0
			for _, k := range indexes {
				key, rank, next = append(key, columns[k]), max(rank, ranks[k]), k+1
			}
			c, complete := scan.count(key, limit)
			if complete && (c.cost() < limit || rank < bestRank) {
				best, counts, bestRank, limit = key, c, rank, c.cost()
			}
			// A further column can only split series, so it helps only a key with repeats.
			for k := next; c.repeats > 0 && k < len(columns); k++ {
				longer = append(longer, append(slices.Clone(indexes), k))
			}
		}
		keys = longer
	}
	found, single := t.describeKey(best, counts)
	return found, limit < math.MaxInt && single
}

// rankedKeyColumns returns the named columns, and the other columns that may belong to a key, with their ranks. Those with the lowest
// rank come first, and among them those with the most values.
func (t *table) rankedKeyColumns(named []string, steps int) (given, columns []column, ranks []keyRank) {
	values, rankOf := map[string]int{}, map[string]keyRank{}
	for _, c := range t.Columns {
		n := c.distinct()
		values[c.Name], rankOf[c.Name] = n, c.rank(n)
		switch {
		case slices.Contains(named, c.Name):
			given = append(given, c)
		case n > 1 && n*min(leastRowsPerSeries, steps/2) <= len(c.Values) && rankOf[c.Name] != notAKey:
			columns = append(columns, c)
		}
	}
	slices.SortStableFunc(columns, func(a, b column) int {
		return cmp.Or(cmp.Compare(rankOf[a.Name], rankOf[b.Name]), values[b.Name]-values[a.Name])
	})
	columns = columns[:min(len(columns), mostColumns)]
	for _, c := range columns {
		ranks = append(ranks, rankOf[c.Name])
	}
	return given, columns, ranks
}

// findLooseSeries completes the step, the anchor and the periods of the stated settings, and returns them with their key. ok reports whether
// the key has one row per step, and is worth a mention if nothing was stated. The settings are not On if no step fits.
func (t *table) findLooseSeries(stated tidemill.SeriesSpec) (found tidemill.SeriesSpec, key detectedSeries, ok bool) {
	steps := []tidemill.Span{stated.Step}
	if !stated.On() {
		steps = t.candidateSteps()
	}
	found = stated
	for i, step := range steps {
		s := stated
		s.Step = step
		if s.Anchor == "" {
			s.Anchor = t.anchorFor(step)
		}
		if s.Periods == nil {
			s.Periods = periodsOfDays(step)
		}
		k, single := t.keyOf(&s)
		// Where the job states nothing, only regular series can have corrections.
		mention := single && (stated.On() || s.By != nil || k.Regular || k.Consecutive >= leastSparse && k.Corrections == 0)
		if single && k.Regular {
			return s, k, true
		}
		if i == 0 || mention && !ok {
			found, key, ok = s, k, mention
		}
	}
	return found, key, ok
}

// keyOf checks the key that s states, or else finds one. It reports whether the key's series have one row per step.
func (t *table) keyOf(s *tidemill.SeriesSpec) (detectedSeries, bool) {
	if s.By == nil {
		return t.findBestKey(series.GridOf(s), nil)
	}
	key, single := t.checkWholeKey(series.GridOf(s))
	key.By = s.By
	return key, single
}
