package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/quality/chart"
)

// showTaskMetrics prints the certainty of a served loss below it, and the metrics of the job's task. width is that of the names of the
// rows above.
func showTaskMetrics(w io.Writer, width int, served *tidemill.ServedLoss) {
	if served == nil {
		return
	}
	row := newNameValuePrinter(w, width)
	if certainty := served.Certainty(); certainty != "" {
		row("", "%s", certainty)
	}
	for _, f := range served.Figures(time.Time{})[1:] {
		if f.Name != tidemill.FigureScaledError {
			row("", "%s: %s, %s, %s", f.Title, f.Text, f.BaselineText, f.Basis)
		}
	}
}

// showTaskTable prints a table of a task's metrics, unless it has no rows. The first keep headings are printed as they are.
func showTaskTable(w io.Writer, t chart.Table, keep int) {
	if len(t.Rows) == 0 {
		return
	}
	for i := keep; i < len(t.Head); i++ {
		t.Head[i] = strings.ToUpper(strings.ReplaceAll(t.Head[i], " ", "-"))
	}
	for _, row := range t.Rows {
		row[0] = display.TruncateWithEllipsis(row[0], 40)
	}
	fmt.Fprintf(w, "\n%s\n", display.EscapeCell(t.Title))
	display.PrintTable(w, t.Head, t.Rows)
}
