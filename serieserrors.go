package tidemill

import (
	"fmt"
	"strings"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// SeriesErrors measures forecasts so that each series counts equally, whatever its size. The scaled error of a series is
// its RMSE divided by the root mean square of its labels. A forecast of 0 has the scaled error 1.
type SeriesErrors struct {
	Rows   int64 `json:"rows"`
	Series int64 `json:"series"` // number of series that have a scaled error
	// ScaledError is the mean of the series' scaled errors, each limited to 2. Baseline is the same for the baseline.
	// Both are 0 if Series is.
	ScaledError float64 `json:"scaled_error"`
	Baseline    float64 `json:"baseline_scaled_error"`
	// ZeroSeries counts the series whose labels are all 0. They have no scaled error. ZeroRMSE is the RMSE on their rows.
	ZeroSeries int64   `json:"zero_series,omitempty"`
	ZeroRMSE   float64 `json:"zero_rmse,omitempty"`
	// Worst lists the series with the largest scaled errors, the largest first. It leaves out small series whose labels
	// are often 0, and is empty if the rows are one series.
	Worst []SeriesError `json:"worst,omitempty"`
}

// SeriesError holds the scaled errors of one series, without a limit.
type SeriesError struct {
	Key         string  `json:"key"` // the values of the series' key, such as: store north, product 7
	Rows        int64   `json:"rows"`
	ScaledError float64 `json:"scaled_error"`
	Baseline    float64 `json:"baseline_scaled_error"`
}

// String returns the figures without the worst series, as all commands print them.
func (s *SeriesErrors) String() string {
	var parts []string
	if s.Series > 0 {
		parts = append(parts, fmt.Sprintf("scaled error %.1f %%, baseline %.1f %%, over %s series", 100*s.ScaledError, 100*s.Baseline, numtext.Count(s.Series)))
	}
	if s.ZeroSeries > 0 {
		parts = append(parts, fmt.Sprintf("RMSE %s on %s series with only zeros", numtext.Short(s.ZeroRMSE), numtext.Count(s.ZeroSeries)))
	}
	return strings.Join(parts, "; ") + "; on " + numtext.Count(s.Rows) + " rows"
}
