package feature

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// WithSeriesFeatures returns the job's features, followed by those that its series imply: one number for each simple forecast, one
// that the engine replaces with their blend, the summary of the series, and its near columns. They are the last dense numbers. In a job
// without a label, the columns of its key follow instead, as the last fields.
func WithSeriesFeatures(s *tidemill.Spec) []tidemill.FeatureSpec {
	if task.ValueCounts.In(s) {
		return append(slices.Clip(s.Features), keyFeatures(s)...)
	}
	all, layout := slices.Clip(s.Features), series.SimpleForecastsOf(s)
	if layout == nil {
		return all
	}
	names := layout.ColumnNames()
	for _, name := range names[:layout.ForecastCount()] {
		all = append(all, tidemill.FeatureSpec{Name: name + " - base", Column: name, Subtract: s.Label.Offset})
	}
	all = append(all, tidemill.FeatureSpec{Name: s.Label.Column + ".base", Column: names[series.LongMean]})
	for k := layout.ForecastCount(); k < len(names); k++ {
		var offset float64
		if k%(layout.ForecastCount()+series.SummaryLen) <= layout.ForecastCount()+series.Baseline { // a forecast or a baseline
			offset = s.Label.Offset
		}
		all = append(all, tidemill.FeatureSpec{Name: names[k], Column: names[k], Subtract: offset})
	}
	return all
}
