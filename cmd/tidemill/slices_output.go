package main

import (
	"fmt"
	"io"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// showSlices prints a line for each large slice, if the job has any. width is that of the names of the rows above.
func showSlices(w io.Writer, width int, served *tidemill.ServedLoss) {
	if served == nil {
		return
	}
	row, name := newNameValuePrinter(w, width), "slices"
	u := numtext.LossUnit{Regression: served.Regression, Other: served.Name}
	for _, s := range served.Slices {
		text := fmt.Sprintf("%s %s, baseline %s, on %s rows", u.Name(), numtext.Short(u.LossForDisplay(s.Loss)), numtext.Short(u.LossForDisplay(s.Baseline)), display.Count(s.Rows))
		if s.Positives != nil {
			text += " with " + display.Count(*s.Positives) + " positives"
		}
		if s.PredictedOverObserved != nil {
			text = fmt.Sprintf("predicted/observed %.2f, %s", *s.PredictedOverObserved, text)
		}
		if s.Verdict != "" {
			text += "; " + s.Verdict
		}
		row(name, "%s: %s", display.EscapeCell(s.Name()), text)
		name = ""
	}
}
