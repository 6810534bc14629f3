package evalmetrics

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

const (
	// maxScaledError limits a series' part in the mean. Without a limit, one series whose labels are almost 0 would
	// outweigh all others. bench/peers/forecast.py has the same limit.
	maxScaledError = 2
	// worstSeries is the length of the list of the worst series, and maxKeyBytes that of a key in it.
	worstSeries, maxKeyBytes = 5, 200
	// A series hardly sells if it is not among the largest that hold mainShare of the volume, and more than mostZeros of its labels are 0.
	// Its scaled error is then mostly chance, and it is not listed.
	mainShare, mostZeros = 0.8, 0.1
)

// A SeriesRow is a label and the errors of two forecasts of it.
type SeriesRow struct {
	Label  float64 // includes the label's offset
	Weight float64
	// Error and BaselineError are squared errors.
	Error, BaselineError float64
}

// SeriesErrorSums computes a tidemill.SeriesErrors in one pass, from a few sums for each series. The zero value is empty.
type SeriesErrorSums struct {
	all   []seriesSums // in the order of their first rows
	index map[uint64]int
	rows  int64
}

// seriesSums holds weighted sums over the rows of one series.
type seriesSums struct {
	key                      uint64
	name                     string
	rows                     int64
	weight                   float64
	labels, errors, baseline float64 // sums of squares
	zeros                    float64 // weight of the labels of 0
	volume                   float64 // sum of the absolute labels and errors
}

// Add adds a row of the series with the given key. name is called for a series' first row. A row without weight, or
// with a number that is not finite, is ignored.
func (s *SeriesErrorSums) Add(key uint64, name func() string, r SeriesRow) {
	row := seriesSums{
		key: key, rows: 1, weight: r.Weight,
		labels: r.Weight * r.Label * r.Label, errors: r.Weight * r.Error, baseline: r.Weight * r.BaselineError,
		volume: r.Weight * (math.Abs(r.Label) + math.Sqrt(r.Error)),
	}
	if math.Abs(r.Label) <= 1e-5*math.Sqrt(r.Error) { // subtracting the label's offset has rounded it
		row.zeros = r.Weight
	}
	sum := row.labels + row.errors + row.baseline
	if !(r.Weight > 0) || math.IsNaN(sum) || math.IsInf(sum, 0) {
		return
	}
	s.add(&row, func() string { return shortenKey(name()) })
}

func (s *SeriesErrorSums) add(more *seriesSums, name func() string) {
	at, known := s.index[more.key]
	if !known {
		if s.index == nil {
			s.index = map[uint64]int{}
		}
		at = len(s.all)
		s.index[more.key] = at
		s.all = append(s.all, seriesSums{key: more.key, name: name()})
	}
	sums := &s.all[at]
	sums.rows += more.rows
	sums.weight += more.weight
	sums.labels += more.labels
	sums.errors += more.errors
	sums.baseline += more.baseline
	sums.zeros += more.zeros
	sums.volume += more.volume
	s.rows += more.rows
}

// shortenKey returns at most about maxKeyBytes of a key, as valid UTF-8.
func shortenKey(name string) string {
	if len(name) > maxKeyBytes {
		name = name[:maxKeyBytes] + "…"
	}
	return strings.ToValidUTF8(name, "")
}

// Result returns the errors, or nil if no row was added.
func (s *SeriesErrorSums) Result() *tidemill.SeriesErrors {
	if s.rows == 0 {
		return nil
	}
	out := &tidemill.SeriesErrors{Rows: s.rows}
	var zeroErrors, zeroWeight float64
	mainVolume := s.leastMainVolume()
	for i := range s.all {
		sums := &s.all[i]
		one := tidemill.SeriesError{Key: sums.name, Rows: sums.rows, ScaledError: math.Sqrt(sums.errors / sums.labels), Baseline: math.Sqrt(sums.baseline / sums.labels)}
		if !(one.ScaledError+one.Baseline <= math.MaxFloat64) { // the labels are 0, or too small to divide by
			out.ZeroSeries++
			zeroErrors += sums.errors
			zeroWeight += sums.weight
			continue
		}
		out.Series++
		out.ScaledError += min(one.ScaledError, maxScaledError)
		out.Baseline += min(one.Baseline, maxScaledError)
		if len(s.all) > 1 && (sums.volume >= mainVolume || sums.zeros <= mostZeros*sums.weight) {
			out.Worst = addIfAmongWorst(out.Worst, one)
		}
	}
	if out.Series > 0 {
		out.ScaledError /= float64(out.Series)
		out.Baseline /= float64(out.Series)
	}
	if out.ZeroSeries > 0 {
		out.ZeroRMSE = math.Sqrt(zeroErrors / zeroWeight)
	}
	return out
}

// leastMainVolume returns the volume of the smallest of the largest series that hold mainShare of the volume. They are at least worstSeries.
func (s *SeriesErrorSums) leastMainVolume() float64 {
	volumes, total := make([]float64, len(s.all)), 0.0
	for i := range s.all {
		volumes[i] = s.all[i].volume
		total += volumes[i]
	}
	slices.Sort(volumes)
	rest := total
	for i, volume := range volumes {
		rest -= volume
		if rest < mainShare*total || len(volumes)-i <= worstSeries {
			return volume
		}
	}
	return 0
}

// addIfAmongWorst inserts a series into a sorted list, and keeps the first worstSeries of it.
func addIfAmongWorst(worst []tidemill.SeriesError, one tidemill.SeriesError) []tidemill.SeriesError {
	at, _ := slices.BinarySearchFunc(worst, one, func(a, b tidemill.SeriesError) int {
		return cmp.Or(cmp.Compare(b.ScaledError, a.ScaledError), cmp.Compare(a.Key, b.Key))
	})
	worst = slices.Insert(worst, at, one)
	return worst[:min(len(worst), worstSeries)]
}
