package main

import (
	"fmt"
	"io"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
)

// showSlices prints a line for each large slice, if the job has any. width is that of the names of the rows above.
func showSlices(w io.Writer, width int, served *tidemill.ServedLoss) {
	if served == nil {
		return
	}
	row, name := newNameValuePrinter(w, width), "slices"
	for _, s := range served.Slices {
		f := s.Figure(served.Unit())
		text := fmt.Sprintf("%s %s, baseline %s, on %s rows", served.Unit().Name(), f.Text, f.BaselineText, display.Count(s.Rows))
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
