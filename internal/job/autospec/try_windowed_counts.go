package autospec

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/trial"
)

// # One search chooses derived columns
//
// The trial compares the predictions that requests would get. Progressive predictions benefit from anything that varies with time, and made
// useless counts look 5 % better.
//
// Earlier labels are tried on 400 to 15,000 rows, over all rows and for up to two keys. Without a stated delay a job gets none, because a
// model that relies on labels which have not arrived is worse than one without them.
//
// Rejected:
//   - Choosing by column name or by repetition. Shops repeat more than cards, but their counts raised the loss by 5 %.
//   - Trying sums, means and longer windows too. They gained nothing on payments, except as ratios.
//
// Limits. The rows must be ordered by a time column, which requests then have to supply. With train.order: off the trial reads one
// partition.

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
	for _, c := range s.Choice.Columns {
		if !mayBeKey(s, schema, c, log) {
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

// mayBeKey reports whether a column is categorical and comes from the topic. Numbers with fractions are measurements, however often they
// repeat.
func mayBeKey(s *tidemill.Spec, schema *arrow.Schema, c tidemill.ColumnUse, log []arrow.RecordBatch) bool {
	isCategorical := c.As == tidemill.AsCategory || c.As == tidemill.AsBoth
	if !isCategorical || !schema.HasField(c.Name) || len(c.Name) > maxKeyName || IsComputedColumn(s, c.Name) {
		return false
	}
	return !slices.ContainsFunc(log, func(rows arrow.RecordBatch) bool {
		column := rows.Column(rows.Schema().FieldIndices(c.Name)[0])
		if !arrow.IsFloating(column.DataType().ID()) {
			return false
		}
		values := make([]float64, column.Len())
		_ = new(feature.Reader).Numbers(values, column) // cannot fail for floats
		feature.FillNulls(values, column, 0)
		return slices.ContainsFunc(values, func(x float64) bool { return x-math.Floor(x) > 0 })
	})
}

// IsComputedColumn reports whether the job computes the named column. Windowed aggregates are proposed only for the topic's own
// columns.
func IsComputedColumn(s *tidemill.Spec, name string) bool {
	return slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name })
}

// SelectLossReducingKeys returns the keys whose counts lower the loss on the rows in which the keys were found, and the share by which they
// lower it together.
func (f *Keys) SelectLossReducingKeys(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (helpful []Key, gain float64, err error) {
	search := trial.NewSearch(nil, trial.Speculative, func(keys []Key) trial.Model {
		return trial.Sample{Schema: schema, Batches: log}.Progressive(WithWindowedCounts(s, f.Time, keys))
	})
	for _, k := range f.All {
		if err := search.Try(ctx, append(slices.Clip(search.Best()), k)); err != nil {
			return nil, 0, err
		}
	}
	return search.Best(), search.Gain(), nil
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
