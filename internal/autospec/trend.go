package autospec

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/spec"
)

// The parts of a time repeat, so they cannot show growth or a new level: last year's week stands for this year's. The time as a number
// can, but it also lets a model mistake one season for a trend. This file decides between the two by a trial.

const (
	minTrendRows = 1000
	// The sample is cut into trendParts parts. A job that ends before the last part must predict it better by trendGain with the trend.
	// One that ends before the last part but one must not predict that part worse by trendHarm.
	trendParts           = 5
	trendGain, trendHarm = 0.1, 0.25
)

// Trend is the event time as a number.
type Trend struct {
	Time   string // the topic's column
	Column tidemill.MemorySpec
	Gain   float64 // the share by which it lowered the loss of the newest rows

	begin float64 // about its first value
}

// With returns s with the trend's column, and a feature of it.
func (t *Trend) With(s *tidemill.Spec) *tidemill.Spec {
	c := withDefaults(s)
	c.Columns, c.Features = append(c.Columns, t.Column), append(c.Features, tidemill.FeatureSpec{Column: t.Column.Name, Subtract: t.begin})
	spec.Defaults(c)
	return c
}

// WithTrend changes the reason for using a time, once its trend is used too.
func WithTrend(why string, gain float64) string {
	return fmt.Sprintf("%s, and the time as a number of years, with which the loss of the newest rows was %.0f %% smaller", strings.TrimSuffix(why, neverAgain), 100*gain)
}

// withDefaults returns a copy of s that has its defaults.
func withDefaults(s *tidemill.Spec) *tidemill.Spec {
	c := *s
	c.Features, c.Columns = slices.Clone(s.Features), slices.Clone(s.Columns)
	spec.Defaults(&c)
	return &c
}

// TryTrend returns the trend if it helps to predict the newest rows of a sample in time order, and else nil. The features of s were chosen.
func TryTrend(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, sample []arrow.RecordBatch) (*Trend, error) {
	t, n := trendOf(s, schema, sample), rowsOf(sample)
	if t == nil {
		return nil, nil
	}
	both := []*tidemill.Spec{withDefaults(s), t.With(s)}
	gainOn := func(part int64) (float64, error) {
		from, to := n*part/trendParts, n*(part+1)/trendParts
		losses, err := inParallel(ctx, len(both), func(ctx context.Context, i int) ([]float64, error) {
			return lossesUntil(ctx, both[i], schema, first(sample, to), from)
		})
		if err != nil {
			return 0, err
		}
		return 1 - total(losses[1][from:to])/total(losses[0][from:to]), nil
	}
	var err error
	if t.Gain, err = gainOn(trendParts - 1); err != nil || !(t.Gain >= trendGain) {
		return nil, err
	}
	if older, err := gainOn(trendParts - 2); err != nil || older < -trendHarm {
		return nil, err
	}
	return t, nil
}

// trendOf returns the trend of the time by which the sample is in order. It is nil if there is no such time, or too few rows.
func trendOf(s *tidemill.Spec, schema *arrow.Schema, sample []arrow.RecordBatch) *Trend {
	name, times := timeColumn(s, schema, sample)
	times = slices.DeleteFunc(times, func(t int64) bool { return t == feature.NoTime })
	used := slices.ContainsFunc(s.Choice.Columns, func(c tidemill.ColumnUse) bool { return c.Name == name && c.As == tidemill.AsTime })
	made := name + ".years"
	if len(times) < minTrendRows || !used || !valid(made) || schema.HasField(made) || computed(s, made) || computed(s, name) {
		return nil
	}
	col := read(schema.Field(schema.FieldIndices(name)[0]), first(sample, minTrendRows))
	unit := 1.0
	if col.kind != moment && col.kind != text {
		unit = col.factsOf([]int{col.len()}).unit
	}
	const millisPerYear = 31_556_952_000
	begin := math.Round(float64(times[len(times)/2])/millisPerYear*1000) / 1000
	return &Trend{Time: name, Column: tidemill.MemorySpec{Name: made, Expr: yearsOf(name, col.kind, unit)}, begin: begin}
}

// total adds the losses that are not NaN.
func total(losses []float64) (sum float64) {
	for _, x := range losses {
		if !math.IsNaN(x) {
			sum += x
		}
	}
	return sum
}
