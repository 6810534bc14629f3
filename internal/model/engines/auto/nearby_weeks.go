package auto

import (
	"cmp"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// Weeks and months are categories, but unlike other categories they have neighbours. One with few rows or none is more like
// those neighbours than like the average day. This file applies that rule to the label averages, which the solvers and the
// network read, and to the trees. A "season" is a week or a month. The year is a circle, so January follows December.
//
// # Unseen weeks and months
//
// A week or month with few rows is more like its neighbours than like the average day.
//
//   - Its label averages are shrunk towards those of the nearest rows on either side.
//   - Trees give it the rank of the nearest one that they know. They order weeks by the calendar, beginning after the longest gap. Ordered
//     by their mean label, weeks were memorized, and one table's loss was a fifth higher.
//   - Pairs have no neighbours, and are therefore chosen by the plain label averages. Otherwise the week displaced the weekday, and the
//     loss on electricity demand was 41 % higher.
//
// Forecasts are exempt, because their simple forecasts already carry the level.

const (
	mostSeasons = 53 // number of weeks in a calendar
	// neighbourRows is the number of rows from which the level on one side of a season is estimated, for labels of variance 1.
	neighbourRows = 8
)

// firstCalendarField returns the first of the derived fields that hold all ids of a calendar.
func (p *paramLayout) firstCalendarField() int { return p.columns + mostPairs + len(p.texts) }

// seasonSums holds the total weight and the label sum of a season's rows.
type seasonSums struct{ rows, labels float64 }

// meanOfNeighbours returns the mean label that the other seasons suggest for season w. It interpolates between the nearest rows
// on either side. Each side's mean is shrunk towards the overall mean, which counts as the given number of rows.
func meanOfNeighbours(year []seasonSums, w int, overall, rows float64) float64 {
	var sum, total float64
	for _, step := range [2]int{1, len(year) - 1} {
		var side seasonSums
		distances := 0.0
		for distance, at := 1, w; distance < len(year) && side.rows < neighbourRows*rows; distance++ {
			if at += step; at >= len(year) {
				at -= len(year)
			}
			side.rows += year[at].rows
			side.labels += year[at].labels
			distances += float64(distance) * year[at].rows
		}
		if !(side.rows > 0) {
			return overall
		}
		nearness := side.rows / distances
		sum += nearness * (side.labels + rows*overall) / (side.rows + rows)
		total += nearness
	}
	return sum / total
}

// shrinkSeasonsToNeighbours replaces the label averages of weeks and months in s.x. In each row, the first sparse field has the
// index first. The prior is the mean of the neighbouring seasons instead of the overall mean. rows, stride and shrinkage are as
// for fillLabelAverageInputs.
//
// s.alone keeps the plain averages, because column pairs are chosen by them. A pair has no neighbours, so it gains nothing
// from a column that predicts well only through its neighbours.
func (s *stepper) shrinkSeasonsToNeighbours(first int, h *classFittedWeights, in *engine.Inputs, index []int32, rows []float32, stride int, shrinkage float64) {
	p, shrink := s.plan, shrinkage/h.info
	if in.N == 0 {
		return
	}
	for at, calendar := range p.calendars {
		whole := in.Offsets[p.firstCalendarField()+at:]
		places := index[whole[0]:whole[1]]
		var year [mostSeasons]seasonSums
		for w, u := range places {
			year[w] = seasonSums{float64(rows[int(u)*stride]), float64(rows[int(u)*stride+1])}
		}
		var averages [mostSeasons]float64
		var done [mostSeasons]bool
		for i := range in.N {
			w := slices.Index(places, index[in.Offsets[i*in.Fields+p.numbers+calendar.Field]])
			if w < 0 { // a missing time has no season
				continue
			}
			if !done[w] {
				near := meanOfNeighbours(year[:len(places)], w, h.prior, 1/h.info)
				averages[w] = h.labelAverageInput(p, (year[w].labels+shrink*near)/(year[w].rows+shrink))
				done[w] = true
			}
			s.x[i*p.inputs+first+calendar.Field] = averages[w]
		}
	}
}

// labelAverageInput converts a mean label to an input of the solvers, which is 0 for the overall mean.
func (h *classFittedWeights) labelAverageInput(p *paramLayout, mean float64) float64 {
	if p.regression {
		return (mean - h.prior) / h.sd
	}
	return logit(min(max(mean, 1e-9), 1-1e-9)) - h.odds
}

// treeCalendar returns the category codes of all seasons of the trees' sparse field c, or nil if that field is no calendar.
func (p *paramLayout) treeCalendar(c int) (year []uint32) {
	for _, calendar := range p.calendars {
		if calendar.Field == p.treeGroups[c] {
			for _, id := range calendar.IDs {
				year = append(year, treeCode(id))
			}
		}
	}
	return year
}

// shrinkToNeighbours replaces the prior in each season's sums, which is the overall mean, with the mean of the neighbouring seasons.
func shrinkToNeighbours(all []categorySums, year []uint32, overall float64) {
	sums := make([]seasonSums, len(year))
	for _, one := range all {
		if w := slices.Index(year, one.code); w >= 0 {
			sums[w] = seasonSums{one.rows - priorRows, one.sum - priorRows*overall}
		}
	}
	for i, one := range all {
		if w := slices.Index(year, one.code); w >= 0 {
			all[i].sum += priorRows * (meanOfNeighbours(sums, w, overall, 1) - overall)
		}
	}
}

// sortByCalendar sorts the codes of weeks in the order of the year, beginning after the longest run of weeks without rows. A
// missing time comes last.
func sortByCalendar(codes, year []uint32) {
	n, first, longest, run := len(year), 0, 0, 0
	for w := range 2 * n { // the second lap finds a run that spans New Year
		if !slices.Contains(codes, year[w%n]) {
			run++
			continue
		}
		if run > longest {
			first, longest = w%n, run
		}
		run = 0
	}
	position := func(code uint32) int {
		if w := slices.Index(year, code); w >= 0 {
			return (w + n - first) % n
		}
		return n
	}
	slices.SortStableFunc(codes, func(a, b uint32) int { return cmp.Compare(position(a), position(b)) })
}

// addNearestRanks gives each unranked season the rank of the nearest ranked season. The earlier season wins a tie.
func (r *categoryRanks) addNearestRanks(year []uint32) {
	n := len(year)
	for w, code := range year {
		for distance := 1; distance <= n/2 && !slices.Contains(r.codes, code); distance++ {
			rank := slices.Index(r.codes, year[(w+n-distance)%n])
			if rank < 0 {
				rank = slices.Index(r.codes, year[(w+distance)%n])
			}
			if rank >= 0 {
				r.add(code, rank)
				break
			}
		}
	}
}
