package autospec

import (
	"cmp"
	"context"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
)

const (
	minCountRows = 5000 // a trial on fewer rows is inconclusive
	// A column is a candidate key if it has at least MinKeyValues distinct values, with minRowsPerValue rows each on
	// average.
	minRowsPerValue, MinKeyValues = 3, 30
	MaxKeys                       = 3 // number of keys to try; keys with the most distinct values come first
	maxWindows                    = 2 // maximum number of windows per key
	maxKeyName                    = 100
	// A window is informative if the share of rows that have an earlier row of the same key within the window lies
	// between these bounds.
	minWindowShare, maxWindowShare = 0.02, 0.995
	// A reduction in loss is accepted if it is at least minGain, as a share of the loss, and also statistically
	// significant. The constant proven is the number of standard errors required.
	proven, minGain = 3, 0.005
	// A reduction in loss of at least greatGain needs fewer standard errors; the constant likely gives their number.
	// The reason is that a rare label occurs in few stretches of rows, which makes the standard error large.
	likely, greatGain = 2, 0.2
	stretches         = 40
	// Keys are first screened on screenRows rows. A key is dropped unless it lowers the loss on those rows by enough
	// standard errors; the constant promising gives their number.
	screenRows, promising = 15_000, 1
)

// candidateWindows returns the window lengths to try, shortest first.
func candidateWindows() []time.Duration {
	const day = 24 * time.Hour
	return []time.Duration{time.Minute, 10 * time.Minute, time.Hour, day, 7 * day, 30 * day}
}

// Keys holds the columns whose values repeat over time, which are candidates for windowed counts.
type Keys struct {
	Time string // name of the event-time column
	All  []Key  // candidate keys, ordered by rows per value, fewest first
	rows int
}

// Key is a column whose values repeat, with the windowed counts proposed for it.
type Key struct {
	Column string
	Again  float64 // mean number of rows per distinct value
	counts []tidemill.MemorySpec
}

// Columns returns the windowed aggregates that count rows by this key.
func (k *Key) Columns() []tidemill.MemorySpec { return k.counts }

// FindCandidateKeys searches consecutive rows of one partition for candidate keys. Choose must have filled in the features and
// the Choice of s. The result has no keys if there is no time column or there are too few rows.
func FindCandidateKeys(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (*Keys, error) {
	var times []int64
	found := &Keys{}
	if found.Time, times = findSortedTimeColumn(s, schema, log); len(times) < minCountRows {
		return found, nil
	}
	found.rows = len(times)
	for _, c := range s.Choice.Columns {
		if !isRawCategoricalColumn(s, schema, c) {
			continue
		}
		k, err := candidateWindowKey(c.Name, schema, log, times)
		if err != nil {
			return nil, err
		}
		if k != nil {
			found.All = append(found.All, *k)
		}
	}
	slices.SortStableFunc(found.All, func(a, b Key) int { return cmp.Compare(a.Again, b.Again) })
	found.All = found.All[:min(len(found.All), MaxKeys)]
	return found, nil
}

// isRawCategoricalColumn reports whether a column is categorical and comes from the topic, as opposed to being computed.
func isRawCategoricalColumn(s *tidemill.Spec, schema *arrow.Schema, c tidemill.ColumnUse) bool {
	return (c.As == tidemill.AsCategory || c.As == tidemill.AsBoth) && schema.HasField(c.Name) && len(c.Name) <= maxKeyName && !IsComputedColumn(s, c.Name)
}

// IsComputedColumn reports whether the job computes the named column. Windowed aggregates are proposed only for the topic's own
// columns.
func IsComputedColumn(s *tidemill.Spec, name string) bool {
	return slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name })
}

// SelectLossReducingKeys trains with and without each key's windowed counts, on the rows in which the keys were found. It returns the
// keys whose counts lower the loss significantly, and the share by which they lower it together. A key that shows no
// gain on the first rows is not tried further.
func (f *Keys) SelectLossReducingKeys(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (helpful []Key, gain float64, err error) {
	losses, err := f.runTrials(ctx, s, schema, firstBatchesCoveringRows(log, screenRows))
	if err != nil {
		return nil, 0, err
	}
	some := Keys{Time: f.Time}
	for i, k := range f.All {
		if _, sure := relativeLossReduction(losses[0], losses[i+1]); sure >= promising {
			some.All = append(some.All, k)
		}
	}
	if losses, err = some.runTrials(ctx, s, schema, log); err != nil || len(some.All) == 0 {
		return nil, 0, err
	}
	best := losses[0]
	for i, k := range some.All {
		with, got := append(slices.Clone(helpful), k), losses[i+1]
		if len(helpful) > 0 { // measure the key together with the keys already accepted
			if got, err = Losses(ctx, WithWindowedCounts(s, f.Time, with), schema, log); err != nil {
				return nil, 0, err
			}
		}
		if isSignificantlyLower(best, got) {
			helpful, best = with, got
		}
	}
	gain, _ = relativeLossReduction(losses[0], best)
	return helpful, gain, nil
}

// runTrials runs one trial without windowed counts, and then one per key with that key's counts. It returns the losses in
// this order. It returns nil if there are no keys.
func (f *Keys) runTrials(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) ([][]float64, error) {
	if len(f.All) == 0 {
		return nil, nil
	}
	return runTrialsInParallel(ctx, len(f.All)+1, func(ctx context.Context, i int) ([]float64, error) {
		return Losses(ctx, WithWindowedCounts(s, f.Time, f.All[max(0, i-1):i]), schema, log)
	})
}

// isSignificantlyLower reports whether the second list of losses is significantly lower than the first.
func isSignificantlyLower(without, with []float64) bool {
	less, sure := relativeLossReduction(without, with)
	return sure >= proven && less >= minGain || sure >= likely && less >= greatGain
}

// runTrialsInParallel runs n trials on all processors, and returns their losses.
func runTrialsInParallel(ctx context.Context, n int, trial func(ctx context.Context, i int) ([]float64, error)) ([][]float64, error) {
	out := make([][]float64, n)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range out {
		g.Go(func() (err error) {
			out[i], err = trial(ctx, i)
			return err
		})
	}
	return out, g.Wait()
}

// firstBatchesCoveringRows returns the shortest prefix of log that has at least the given number of rows, or all of log.
func firstBatchesCoveringRows(log []arrow.RecordBatch, rows int64) []arrow.RecordBatch {
	for i, r := range log {
		if rows -= r.NumRows(); rows <= 0 {
			return log[:i+1]
		}
	}
	return log
}

func countRows(log []arrow.RecordBatch) (n int64) {
	for _, r := range log {
		n += r.NumRows()
	}
	return n
}

// WithWindowedCounts returns a copy of s with the windowed counts of keys, and a feature for each count.
func WithWindowedCounts(s *tidemill.Spec, clock string, keys []Key) *tidemill.Spec {
	c := *s
	c.Features, c.Columns = slices.Clone(s.Features), slices.Clone(s.Columns)
	for _, k := range keys {
		c.Time.Column = clock
		for _, m := range k.counts {
			c.Columns = append(c.Columns, m)
			c.Features = append(c.Features, tidemill.FeatureSpec{Column: m.Name})
		}
	}
	spec.ApplyDefaults(&c)
	return &c
}

// findSortedTimeColumn returns the time column by which the rows are sorted, and the time of each row. It returns "" and nil if
// there is no such column.
func findSortedTimeColumn(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (string, []int64) {
	names := []string{s.Time.Column}
	if s.Time.Column == "" {
		names = nil
		for _, c := range s.Choice.Columns {
			if c.As == tidemill.AsTime {
				names = append(names, c.Name)
			}
		}
	}
	for _, name := range names {
		at := schema.FieldIndices(name)
		if len(at) == 0 {
			continue
		}
		var all []int64
		for _, rows := range log {
			all = append(all, feature.ColumnToUnixMillis(nil, rows.Column(at[0]))...)
		}
		odd, last := 0, int64(math.MinInt64)
		for _, t := range all {
			if t == feature.NoTime || t < last {
				odd++
			}
			if t != feature.NoTime {
				last = t
			}
		}
		if 20*odd <= len(all) {
			return name, all
		}
	}
	return "", nil
}

// candidateWindowKey returns the named column as a Key, with the windowed counts worth trying. It returns nil if the column's values
// do not repeat enough, or if no window is informative.
func candidateWindowKey(name string, schema *arrow.Schema, log []arrow.RecordBatch, times []int64) (*Key, error) {
	var reader feature.Reader
	last, n := map[uint64]int64{}, 0
	spans := candidateWindows()
	within := make([]int, len(spans)) // for each window, the number of rows with an earlier row of the same key in it
	for _, rows := range log {
		ids := make([]uint64, rows.NumRows())
		if err := reader.Keys(ids, 1, rows.Column(rows.Schema().FieldIndices(name)[0])); err != nil {
			return nil, err
		}
		for _, id := range ids {
			t := times[n]
			n++
			if t == feature.NoTime {
				continue
			}
			if before, ok := last[id]; ok {
				for i, w := range spans {
					if t-before <= w.Milliseconds() {
						within[i]++
					}
				}
			}
			last[id] = t
		}
	}
	k := &Key{Column: name, Again: float64(n) / float64(max(1, len(last)))}
	if len(last) < MinKeyValues || k.Again < minRowsPerValue {
		return nil, nil
	}
	whole := slices.Max(times) - slices.Min(times)
	for i, w := range spans {
		share := float64(within[i]) / float64(n)
		if share < minWindowShare || share > maxWindowShare || 3*w.Milliseconds() > whole || len(k.counts) == maxWindows {
			continue
		}
		if m := (tidemill.MemorySpec{Name: name + "_" + windowed.Span(w), Count: windowed.AllRows, By: []string{name}, Within: w}); !schema.HasField(m.Name) {
			k.counts = append(k.counts, m)
		}
	}
	if k.counts == nil {
		return nil, nil
	}
	return k, nil
}

// relativeLossReduction returns the share by which the second list of losses is lower than the first, over the second half of the
// rows. It also returns that gain in standard errors. Consecutive rows are correlated, so the standard error is
// estimated from stretches of rows.
func relativeLossReduction(without, with []float64) (gain, sure float64) {
	return LossReductionFrom(len(without)/2, without, with)
}

// LossReductionFrom is like relativeLossReduction, over the rows from the given one on.
func LossReductionFrom(from int, without, with []float64) (gain, sure float64) {
	var n, mean, square, less, loss float64
	for k := range stretches {
		sum := 0.0
		for i := from + k*(len(without)-from)/stretches; i < from+(k+1)*(len(without)-from)/stretches; i++ {
			if d := without[i] - with[i]; d == d {
				sum, loss = sum+d, loss+without[i]
			}
		}
		n++
		by := sum - mean
		mean += by / n
		square += by * (sum - mean)
		less += sum
	}
	if !(loss > 0) || !(square > 0) {
		return 0, 0
	}
	return less / loss, mean / math.Sqrt(square/(n-1)/n)
}
