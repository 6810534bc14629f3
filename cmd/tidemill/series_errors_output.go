package main

import (
	"fmt"
	"io"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/quality/chart"
)

// showSeriesErrors prints the scaled error of a job's series and the worst of them, if it has any. width is that of the
// names of the rows above.
func showSeriesErrors(w io.Writer, width int, served *tidemill.ServedLoss) {
	if served == nil || served.Series == nil {
		return
	}
	row, name := newNameValuePrinter(w, width), "worst"
	row("per series", "%s", served.Series)
	for _, s := range served.Series.Worst {
		row(name, "%s: %s, baseline %s", display.EscapeCell(s.Key), tidemill.FormatScaledError(s.ScaledError), tidemill.FormatScaledError(s.Baseline))
		name = ""
	}
}

// showSeriesErrorsTable prints the same figures as a table, if s is not nil.
func showSeriesErrorsTable(w io.Writer, s *tidemill.SeriesErrors) {
	if s == nil {
		return
	}
	t := chart.SeriesErrorsTable(s)
	fmt.Fprintf(w, "\n%s\n", t.Title)
	display.Table(w, "SERIES ROWS MODEL BASELINE", t.Rows)
}
