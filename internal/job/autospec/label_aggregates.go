package autospec

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/trial"
)

// This file tests whether aggregates of recent labels improve a model, both over all rows and per key.

const (
	minEarlierRows = 400
	// A window in event time is sized to hold about windowRows rows, or that many rows of one key.
	windowRows = 12
	// shortMean and longMean are the lengths of the windows in rows whose mean label is tried.
	shortMean, longMean = 8, 64
	// maxLabelKeys is the number of keys to try. Keys with the most distinct values come first.
	maxLabelKeys = 2
	// In a trial on fewer than shortTrial rows, the loss that extra inputs add to a barely trained model can hide their
	// whole gain. An unbounded job then still gets recent labels as features, if a row's label correlates with the
	// newest label known before it by at least minCorrelation.
	shortTrial, minCorrelation = 8000, 0.3
)

// LabelAggregates is a set of windowed aggregates over the labels of earlier rows.
type LabelAggregates struct {
	Columns []tidemill.MemorySpec
	Time    string  // name of the event-time column; "" if all windows are measured in rows
	Gain    float64 // share by which the aggregates lowered the loss
	// Correlation is the correlation of a row's label with the newest label known before it. It is set only if the
	// aggregates were chosen because of it, and not because they lowered the loss.
	Correlation float64
}

// AddToSpec returns a copy of s with the windowed aggregates, and a feature for each.
func (e *LabelAggregates) AddToSpec(s *tidemill.Spec) *tidemill.Spec {
	c := SpecWithDefaults(s)
	c.Columns, c.Time.Column = append(c.Columns, e.Columns...), cmp.Or(e.Time, s.Time.Column)
	for _, m := range e.Columns {
		f := tidemill.FeatureSpec{Column: m.Name, Subtract: s.Label.Offset}
		if s.Label.Type == tidemill.Multiclass {
			f.Hash = &tidemill.HashSpec{}
		}
		c.Features = append(c.Features, f)
	}
	spec.ApplyDefaults(c)
	return c
}

// DescribeAggregate returns a short English description of a windowed aggregate over the label.
func DescribeAggregate(m *tidemill.MemorySpec) string {
	text := "the last label"
	switch {
	case m.First != "":
		return "the label before the last"
	case m.Mean != "" && m.Rows > 0:
		return fmt.Sprintf("the mean of the last %d labels", m.Rows)
	case m.Mean != "":
		text = "the mean label within " + windowed.Span(m.Within)
	}
	if len(m.By) > 0 {
		text += " with the same " + m.By[0]
	}
	return text
}

// TryLabelAggregates trains on the given rows with and without windowed aggregates of the label, and returns the aggregates
// that lower the loss. Choose must have filled in the features of s. The result has no columns if no aggregate helps.
func TryLabelAggregates(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (LabelAggregates, error) {
	sets, err := candidateLabelWindows(s, schema, log)
	sample := trial.Sample{Schema: schema, Batches: log}
	if err != nil || len(sets) == 0 || sample.Rows() < minEarlierRows {
		return LabelAggregates{}, err
	}
	search := newLabelSearch(s, sample)
	for _, set := range sets {
		best := search.Best()
		if err := search.Try(ctx, LabelAggregates{Columns: slices.Concat(best.Columns, set.Columns), Time: cmp.Or(set.Time, best.Time)}); err != nil {
			return LabelAggregates{}, err
		}
	}
	chosen, targets := search.Best(), search.Scores().Targets
	chosen.Gain = search.Gain()
	endless, inRows := !s.Train.UntilEnd && s.Train.End == nil, sets[0].Columns[0].Rows > 0
	if len(chosen.Columns) == 0 && endless && inRows && len(targets) == 1 && len(targets[0]) < shortTrial {
		if r := autocorrelation(targets[0], int(s.Label.Delay.Rows)+1, 1); r >= minCorrelation {
			chosen.Columns, chosen.Correlation = sets[0].Columns, r
		}
	}
	return chosen, nil
}

// newLabelSearch returns a search that begins without earlier labels.
func newLabelSearch(s *tidemill.Spec, sample trial.Sample) *trial.Search[LabelAggregates] {
	return trial.NewSearch(LabelAggregates{}, trial.Understated, func(e LabelAggregates) trial.Model { return sample.Progressive(e.AddToSpec(s)) })
}

// candidateLabelWindows returns the sets of windows that are worth a trial: one over all rows, then one for each key.
func candidateLabelWindows(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) ([]LabelAggregates, error) {
	label, delay := s.Label.Column, s.Label.Delay
	if delay.Forever || len(label) > maxKeyName {
		return nil, nil
	}
	var sets []LabelAggregates
	add := func(clock string, columns ...tidemill.MemorySpec) {
		columns = slices.DeleteFunc(columns, func(m tidemill.MemorySpec) bool {
			return m.Mean != "" && s.Label.Type == tidemill.Multiclass || schema.HasField(m.Name) || IsComputedColumn(s, m.Name) ||
				len(m.Name) > maxName || int64(m.Rows) > windowed.MaxRing-delay.Rows
		})
		if len(columns) > 0 {
			sets = append(sets, LabelAggregates{Columns: columns, Time: clock})
		}
	}
	clock, times := findSortedTimeColumn(s, schema, log)
	if delay.Time == 0 {
		tieClock := "" // windows in rows need a time only to hide the labels of rows with equal times
		if delay.IsZero() && hasManyEqualTimes(times) {
			tieClock = clock
		}
		add(tieClock,
			tidemill.MemorySpec{Name: label + "_last", Lag: label, Rows: 8},
			tidemill.MemorySpec{Name: label + "_before", First: label, Rows: 2},
			tidemill.MemorySpec{Name: fmt.Sprint(label, "_mean_", shortMean), Mean: label, Rows: shortMean},
			tidemill.MemorySpec{Name: fmt.Sprint(label, "_mean_", longMean), Mean: label, Rows: longMean})
	}
	if delay.Rows > 0 || clock == "" {
		return sets, nil
	}
	if len(times) > 0 && slices.Max(times)-medianTime(times[:min(len(times), endingRows)]) < delay.Time.Milliseconds() {
		return sets, nil // no label is old enough for any of these rows
	}
	inTime := func(name string, by []string, gap int64) {
		spans := candidateWindows()
		within := spans[len(spans)-1]
		if at := slices.IndexFunc(spans, func(w time.Duration) bool { return w.Milliseconds()/windowRows >= gap }); at >= 0 {
			within = spans[at]
		}
		add(clock,
			tidemill.MemorySpec{Name: name + "_last", Lag: label, By: by, Within: within},
			tidemill.MemorySpec{Name: name + "_mean_" + windowed.Span(within), Mean: label, By: by, Within: within})
	}
	if delay.Time > 0 {
		gap, _ := medianTimeGapPerID(make([]uint64, len(times)), times)
		inTime(label, nil, gap)
	}
	keys, err := labelAggregateKeys(s, schema, log, times)
	for _, k := range keys {
		inTime(label+"_by_"+k.column, []string{k.column}, k.gap)
	}
	return sets, err
}

// hasManyEqualTimes reports whether at least a tenth of the rows have the time of the row before them. Dates do not count, because
// rows with one date need not have happened at once.
func hasManyEqualTimes(times []int64) bool {
	const day = 24 * 60 * 60 * 1000
	ties := 0
	for i := 1; i < len(times); i++ {
		if t := times[i]; t == times[i-1] && t != feature.NoTime && t%day != 0 {
			ties++
		}
	}
	return ties > 0 && 10*ties >= len(times)
}

// labelAggregateKey is a column whose values repeat, so that earlier labels can be grouped by it.
type labelAggregateKey struct {
	column string
	values int
	gap    int64 // the median time between two rows with the same value, in milliseconds
}

// categoricalKeys describes each categorical column of the topic.
func categoricalKeys(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch, times []int64) ([]labelAggregateKey, error) {
	var (
		keys   []labelAggregateKey
		reader feature.Reader
	)
	for _, c := range s.Choice.Columns {
		if !mayBeKey(s, schema, c, log) {
			continue
		}
		ids := make([]uint64, len(times))
		rest := ids
		for _, rows := range log {
			if err := reader.Keys(rest[:rows.NumRows()], 1, rows.Column(rows.Schema().FieldIndices(c.Name)[0])); err != nil {
				return nil, err
			}
			rest = rest[rows.NumRows():]
		}
		gap, values := medianTimeGapPerID(ids, times)
		keys = append(keys, labelAggregateKey{c.Name, values, gap})
	}
	return keys, nil
}

// labelAggregateKeys returns the keys by which earlier labels are tried.
func labelAggregateKeys(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch, times []int64) ([]labelAggregateKey, error) {
	keys, err := categoricalKeys(s, schema, log, times)
	keys = slices.DeleteFunc(keys, func(k labelAggregateKey) bool { return k.values <= 1 || len(times) < minRowsPerValue*k.values })
	// Prefer categorical columns: text usually identifies an entity, while a number may be a measurement.
	text := func(k labelAggregateKey) int {
		if slices.ContainsFunc(s.Choice.Columns, func(c tidemill.ColumnUse) bool { return c.Name == k.column && c.As == tidemill.AsCategory }) {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(keys, func(a, b labelAggregateKey) int { return cmp.Or(text(b)-text(a), b.values-a.values) })
	return keys[:min(len(keys), maxLabelKeys)], err
}

// medianTimeGapPerID returns the median time between a row and the one before it with the same id, and the number of different ids.
func medianTimeGapPerID(ids []uint64, times []int64) (gap int64, values int) {
	last := map[uint64]int64{}
	var gaps []int64
	for i, t := range times {
		if t == feature.NoTime {
			continue
		}
		if before, ok := last[ids[i]]; ok && t > before {
			gaps = append(gaps, t-before)
		}
		last[ids[i]] = t
	}
	if len(gaps) == 0 {
		return 0, len(last)
	}
	slices.Sort(gaps)
	return gaps[len(gaps)/2], len(last)
}
