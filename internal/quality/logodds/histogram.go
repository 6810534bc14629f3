package logodds

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill/internal/compute/metric"
)

const (
	finestBins = 1 << 16 // number of bins per unit of log-odds before any bins are merged
	maxLogOdds = 40      // log-odds beyond ±maxLogOdds count as that limit
)

// A Histogram holds the weights of the positive and the negative rows by their predicted log-odds. All bins have the same width,
// which Limit doubles as needed, and only bins with rows are stored. Rows in one bin count as ties. The zero value is empty. A copy
// shares its bins with the original; see Clone.
type Histogram struct {
	Rows, Positives int64 // number of rows that were added, and of the positive ones among them
	shift           int   // the bins are 2^shift / finestBins wide
	bins            []bin // in ascending order of index
}

// A bin covers the log-odds from index to index+1 times the width.
type bin struct {
	index              int
	positive, negative float64
}

// FromProbability returns the log-odds of p.
func FromProbability(p float64) float64 { return math.Log(p / (1 - p)) }

// FromLogLoss returns the log-odds of the prediction that has the given log loss on a row.
func FromLogLoss(loss float64, positive bool) float64 {
	against := math.Log(math.Expm1(max(0, loss)))
	if positive {
		return -against
	}
	return against
}

// Add adds a row. It ignores a row without weight, and log-odds that are NaN.
func (h *Histogram) Add(logOdds float64, positive bool, weight float64) {
	if math.IsNaN(logOdds) || !(weight > 0) {
		return
	}
	index := int(math.Floor(finestBins*min(max(logOdds, -maxLogOdds), maxLogOdds))) >> h.shift
	at, found := slices.BinarySearchFunc(h.bins, index, func(b bin, index int) int { return cmp.Compare(b.index, index) })
	if !found {
		h.bins = slices.Insert(h.bins, at, bin{index: index})
	}
	h.Rows++
	if positive {
		h.Positives++
		h.bins[at].positive += weight
	} else {
		h.bins[at].negative += weight
	}
}

// Limit widens the bins until at most n of them have rows. n must be at least 2.
func (h *Histogram) Limit(n int) {
	for len(h.bins) > n {
		wider := Histogram{shift: h.shift + 1}
		wider.Merge(h, 1)
		*h = wider
	}
}

// Merge adds the rows of other, with their weights multiplied by factor. The result has the wider bins of the two.
func (h *Histogram) Merge(other *Histogram, factor float64) {
	shift := max(h.shift, other.shift)
	merged := make([]bin, 0, len(h.bins)+len(other.bins))
	add := func(b bin, from int, factor float64) {
		index := b.index >> (shift - from)
		if len(merged) == 0 || merged[len(merged)-1].index != index {
			merged = append(merged, bin{index: index})
		}
		merged[len(merged)-1].positive += factor * b.positive
		merged[len(merged)-1].negative += factor * b.negative
	}
	own := h.bins
	for _, b := range other.bins {
		for ; len(own) > 0 && own[0].index<<h.shift <= b.index<<other.shift; own = own[1:] {
			add(own[0], h.shift, 1)
		}
		add(b, other.shift, factor)
	}
	for _, b := range own {
		add(b, h.shift, 1)
	}
	*h = Histogram{Rows: h.Rows + other.Rows, Positives: h.Positives + other.Positives, shift: shift, bins: merged}
}

// Clone returns a copy that later changes of h do not affect.
func (h Histogram) Clone() Histogram {
	h.bins = slices.Clone(h.bins)
	return h
}

// Each calls f for each bin, in descending order. lowest and middle are the probabilities at the bin's lower edge and at its centre.
// positive and negative are the weights of its rows.
func (h *Histogram) Each(f func(lowest, middle, positive, negative float64)) {
	width := float64(int(1)<<h.shift) / finestBins
	probability := func(index float64) float64 { return 1 / (1 + math.Exp(-index*width)) }
	for _, b := range slices.Backward(h.bins) {
		f(probability(float64(b.index)), probability(float64(b.index)+0.5), b.positive, b.negative)
	}
}

// Ranking returns the AUC, the average precision and the weighted share of positive rows. ok is false unless both classes occur.
func (h *Histogram) Ranking() (auc, averagePrecision, positiveRate float64, ok bool) {
	var ranking metric.AUCAccumulator
	var positive, all float64
	for _, b := range slices.Backward(h.bins) {
		ranking.Add(b.positive, b.negative)
		positive += b.positive
		all += b.positive + b.negative
	}
	averagePrecision, _ = ranking.AveragePrecision()
	auc, ok = ranking.AUC()
	return auc, averagePrecision, positive / all, ok
}

// MarshalText implements encoding.TextMarshaler. Weights are rounded to the precision of a float32.
func (h Histogram) MarshalText() ([]byte, error) {
	text, previous := fmt.Appendf(nil, "%d %d %d", h.Rows, h.Positives, h.shift), 0
	for _, b := range h.bins {
		text = fmt.Appendf(text, " %d %g %g", b.index-previous, float32(b.positive), float32(b.negative))
		previous = b.index
	}
	return text, nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (h *Histogram) UnmarshalText(text []byte) error {
	var numbers []float64
	for word := range strings.FieldsSeq(string(text)) {
		x, err := strconv.ParseFloat(word, 64)
		if err != nil {
			return fmt.Errorf("histogram of log-odds: %w", err)
		}
		numbers = append(numbers, x)
	}
	if len(numbers) == 0 || len(numbers)%3 != 0 || !(numbers[2] >= 0 && numbers[2] < 32) {
		return fmt.Errorf("histogram of log-odds: its %d numbers are not a header and whole bins", len(numbers))
	}
	*h = Histogram{Rows: int64(numbers[0]), Positives: int64(numbers[1]), shift: int(numbers[2])}
	index := 0
	for b := range slices.Chunk(numbers[3:], 3) {
		index += int(b[0])
		h.bins = append(h.bins, bin{index, b[1], b[2]})
	}
	return nil
}
