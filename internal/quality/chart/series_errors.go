package chart

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// SeriesErrorsTable lists the mean scaled error of all series, and the worst series. If s is nil, it has no rows.
func SeriesErrorsTable(s *tidemill.SeriesErrors) Table {
	t := Table{Title: "Scaled error, in which each series counts equally", Head: []string{"series", "rows", "model", "baseline"}}
	if s == nil {
		return t
	}
	if s.Series > 0 {
		t.Rows = append(t.Rows, []string{"mean of " + numtext.Count(s.Series), numtext.Count(s.Rows), tidemill.FormatScaledError(s.ScaledError), tidemill.FormatScaledError(s.Baseline)})
	}
	for _, w := range s.Worst {
		t.Rows = append(t.Rows, []string{"worst: " + w.Key, numtext.Count(w.Rows), tidemill.FormatScaledError(w.ScaledError), tidemill.FormatScaledError(w.Baseline)})
	}
	if s.ZeroSeries > 0 {
		t.Rows = append(t.Rows, []string{numtext.Count(s.ZeroSeries) + " with only zeros", "", "RMSE " + Number(s.ZeroRMSE), ""})
	}
	return t
}
