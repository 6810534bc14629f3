package autospec

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/trial"
)

// The parts of a time, such as the week, repeat every year, so they cannot express growth or a level shift. The time as
// a number can, but a model may then mistake a season for a trend. This file runs a trial to decide whether to add it.
//
// # Trend
//
// Hour, weekday, week and month repeat, so last year's week stands for this year's level. The time as a number lets the model follow
// growth, but also lets it mistake a season for a trend. A trial decides. It takes up to 50,000 rows from across the topic, and needs
// 1,000.
//
// The time must lower the loss on the last two fifths of the sample, each predicted by a job that ends before it. One split alone is a weak
// test, since its rows share one season. The older split has no veto, because a season can hide the trend there. Two splits can miss a real
// trend too.

const minTrendRows = 1000

// TimeTrendFeature describes a feature that holds the event time as a number of years.
type TimeTrendFeature struct {
	Time   string // name of the topic's event-time column
	Column tidemill.MemorySpec
	Gain   float64 // share by which the trend lowered the loss on the newest rows

	begin float64 // value near the middle of the sample, which is subtracted from the feature
}

// AddToSpec returns a copy of s with the trend's computed column, and a feature for it.
func (t *TimeTrendFeature) AddToSpec(s *tidemill.Spec) *tidemill.Spec {
	c := SpecWithDefaults(s)
	c.Columns, c.Features = append(c.Columns, t.Column), append(c.Features, tidemill.FeatureSpec{Column: t.Column.Name, Subtract: t.begin})
	spec.ApplyDefaults(c)
	return c
}

// MentionTrendInColumnUse extends the explanation of a time column's use, to state that its trend is used too.
func MentionTrendInColumnUse(why string, gain float64) string {
	return fmt.Sprintf("%s, and the time as a number of years, which lowered the loss on the newest rows by %.0f %%", strings.TrimSuffix(why, PartsOnly), 100*gain)
}

// SpecWithDefaults returns a copy of s with its defaults filled in.
func SpecWithDefaults(s *tidemill.Spec) *tidemill.Spec {
	c := *s
	c.Features, c.Columns = slices.Clone(s.Features), slices.Clone(s.Columns)
	spec.ApplyDefaults(&c)
	return &c
}

// TimeTrendIfHelpful returns the trend if it helps to predict the newest rows of a time-ordered sample, and nil otherwise. Choose
// must have filled in the features of s.
func TimeTrendIfHelpful(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, sample []arrow.RecordBatch) (*TimeTrendFeature, error) {
	t := candidateTimeTrend(s, schema, sample)
	if t == nil {
		return nil, nil
	}
	search := trial.NewSearch(SpecWithDefaults(s), trial.Plausible, trial.Sample{Schema: schema, Batches: sample}.Extrapolating)
	if err := search.Try(ctx, t.AddToSpec(s)); err != nil || search.Gain() == 0 {
		return nil, err
	}
	t.Gain = search.Gain()
	return t, nil
}

// candidateTimeTrend returns the trend of the time column by which the sample is sorted. It returns nil if there is no such column
// or there are too few rows.
func candidateTimeTrend(s *tidemill.Spec, schema *arrow.Schema, sample []arrow.RecordBatch) *TimeTrendFeature {
	name, times := findSortedTimeColumn(s, schema, sample)
	times = slices.DeleteFunc(times, func(t int64) bool { return t == feature.NoTime })
	used := slices.ContainsFunc(s.Choice.Columns, func(c tidemill.ColumnUse) bool { return c.Name == name && c.As == tidemill.AsTime })
	made := name + ".years"
	if len(times) < minTrendRows || !used || !IsValidFeatureName(made) || schema.HasField(made) || IsComputedColumn(s, made) || IsComputedColumn(s, name) {
		return nil
	}
	col := readColumn(schema.Field(schema.FieldIndices(name)[0]), trial.Sample{Batches: sample}.Head(minTrendRows).Batches)
	unit := 1.0
	if col.kind != moment && col.kind != text {
		unit = col.summarize([]int{col.len()}).unit
	}
	const millisPerYear = 31_556_952_000
	begin := math.Round(float64(times[len(times)/2])/millisPerYear*1000) / 1000
	return &TimeTrendFeature{Time: name, Column: tidemill.MemorySpec{Name: made, Expr: yearsSince1970Expr(col, unit)}, begin: begin}
}
