package feature

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// WithSeriesFeatures returns the job's features, followed by those that its series imply: one number for each simple forecast, and one
// that the engine replaces with their blend. They are the last dense numbers. In a job without a label, the columns of
// its key follow instead, as the last fields.
func WithSeriesFeatures(s *tidemill.Spec) []tidemill.FeatureSpec {
	if task.ValueCounts.In(s) {
		return append(slices.Clip(s.Features), keyFeatures(s)...)
	}
	all, names := slices.Clip(s.Features), series.SimpleForecastsOf(s).ColumnNames()
	if names == nil {
		return all
	}
	for _, name := range names {
		all = append(all, tidemill.FeatureSpec{Name: name + " - base", Column: name, Subtract: s.Label.Offset})
	}
	return append(all, tidemill.FeatureSpec{Name: s.Label.Column + ".base", Column: names[series.LongMean]})
}
