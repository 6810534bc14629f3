package autospec

import (
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/trial"
)

// This file measures how labels depend on earlier ones, which needs no training. Often they do so only in episodes: flights are late
// together in a storm, and not in a calm week. A trial on a calm stretch then refuses inputs that would save a third of the loss.

const (
	// maxMeasuredClasses limits the classes of a multiclass label whose dependence is measured.
	maxMeasuredClasses = 8
	// minStretchRows is the length of the shortest stretch that is worth a second trial.
	minStretchRows = 2000
)

// RetryLabelAggregates follows a TryLabelAggregates that chose nothing on a topic's first rows. spread has rows from across the topic. If
// their labels depend on earlier ones, it tries the windows over all rows again, on a stretch of up to the given number of batches.
// The models are stale there: one that is always up to date follows an episode by itself, which hides what versions gain.
func RetryLabelAggregates(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, spread []arrow.RecordBatch, batches int) (LabelAggregates, error) {
	stretch, err := mostDependentStretch(s, schema, spread, min(batches, len(spread)/2))
	if stretch == nil {
		return LabelAggregates{}, err
	}
	sets, err := candidateLabelWindows(s, schema, stretch)
	if err != nil || len(sets) == 0 {
		return LabelAggregates{}, err
	}
	search := newLabelSearch(s, trial.Sample{Schema: schema, Batches: stretch, Stale: true})
	err = search.Try(ctx, sets[0])
	chosen := search.Best()
	chosen.Gain = search.Gain()
	return chosen, err
}

// mostDependentStretch divides spread into stretches, and returns the one in which labels depend most on earlier ones. It returns nil
// unless the dependence is large on average.
func mostDependentStretch(s *tidemill.Spec, schema *arrow.Schema, spread []arrow.RecordBatch, batches int) ([]arrow.RecordBatch, error) {
	if (trial.Sample{Batches: spread[:batches]}).Rows() < minStretchRows {
		return nil, nil
	}
	var (
		count      = (len(spread) + batches - 1) / batches
		best       []arrow.RecordBatch
		mean, most float64
	)
	for k := range count {
		stretch := spread[k*(len(spread)-batches)/(count-1):][:batches]
		share, err := dependenceInNewerHalf(s, schema, stretch)
		if err != nil {
			return nil, err
		}
		mean += share / float64(count)
		if share > most {
			best, most = stretch, share
		}
	}
	if mean < trial.LargeGain {
		return nil, nil
	}
	return best, nil
}

// dependenceInNewerHalf returns the share of the labels' variance that known labels explain, in the rows that a trial on log counts.
func dependenceInNewerHalf(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (float64, error) {
	reader, err := feature.NewLabelReader(s, schema)
	if err != nil {
		return 0, err
	}
	var labels []float64
	where := feature.NewRows(s, schema)
	for _, rows := range log[len(log)/2:] {
		kept := where.Filter(rows)
		more, _, err := reader.Read(kept)
		kept.Release()
		if err != nil {
			return 0, err
		}
		labels = append(labels, slices.DeleteFunc(more, math.IsNaN)...)
	}
	return explainedByEarlierLabels(&s.Label, labels, 1+rowsWithinDelay(s, schema, log)), nil
}

// rowsWithinDelay returns the mean number of rows that follow a row before its label is known.
func rowsWithinDelay(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) int {
	delay := s.Label.Delay
	if delay.Time == 0 {
		return int(delay.Rows)
	}
	_, times := findSortedTimeColumn(s, schema, log)
	if times = slices.DeleteFunc(times, func(t int64) bool { return t == feature.NoTime }); len(times) == 0 {
		return math.MaxInt32
	}
	slices.Sort(times)
	rows := 0
	for i, t := range times {
		known, _ := slices.BinarySearch(times[:i], t-delay.Time.Milliseconds()+1)
		rows += i - known
	}
	return rows / len(times)
}

// explainedByEarlierLabels returns the largest share of the labels' variance that one of the windows in rows explains. The windows end lag
// rows before each label. For a multiclass label it returns the mean over the classes.
func explainedByEarlierLabels(label *tidemill.LabelSpec, labels []float64, lag int) (share float64) {
	series := [][]float64{labels}
	if label.Type == tidemill.Multiclass {
		series = make([][]float64, min(len(label.Classes), maxMeasuredClasses))
		for class := range series {
			series[class] = make([]float64, len(labels))
			for i, y := range labels {
				if int(y) == class {
					series[class][i] = 1
				}
			}
		}
	}
	for _, values := range series {
		r := max(0, autocorrelation(values, lag, 1), autocorrelation(values, lag, shortMean), autocorrelation(values, lag, longMean))
		share += r * r / float64(len(series))
	}
	return share
}

// autocorrelation returns the correlation of each value with the mean of a window of values that ends lag places before it. It returns 0
// for constant values.
func autocorrelation[T float32 | float64](values []T, lag, window int) float64 {
	if len(values) <= lag || slices.Min(values) == slices.Max(values) {
		return 0
	}
	var mean, sum, product, squares, sumSquares float64
	for _, x := range values {
		mean += float64(x) / float64(len(values))
	}
	for i, x := range values {
		d := float64(x) - mean
		sum += d // of the window that ends here
		if i >= window {
			sum -= float64(values[i-window]) - mean
		}
		squares, sumSquares = squares+d*d, sumSquares+sum*sum
		if i+lag < len(values) {
			product += sum * (float64(values[i+lag]) - mean)
		}
	}
	return product / math.Sqrt(squares*sumSquares)
}
