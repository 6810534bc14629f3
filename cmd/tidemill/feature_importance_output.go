package main

import (
	"fmt"
	"io"
	"strconv"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
)

// importanceShown is the maximum number of columns whose importance is printed.
const importanceShown = 20

// showImportance prints the importance of the columns, and their partial dependence.
func showImportance(w io.Writer, e *evaluator.Evaluation) {
	i := e.Importance
	if i == nil {
		return
	}
	fmt.Fprintf(w, "\nPermutation importance: increase in %s when a column is shuffled (on %s rows, starting from %s)\n", i.LossName(), display.Count(i.Rows), display.FormatNumber(&i.Value))
	var lines [][]string
	for _, c := range i.Columns[:min(importanceShown, len(i.Columns))] {
		lines = append(lines, []string{display.TruncateWithEllipsis(c.Name, 40), display.FormatNumber(&c.Importance), "± " + display.FormatNumber(&c.Spread)})
	}
	display.Table(w, "COLUMN IMPORTANCE SPREAD", lines)
	if more := len(i.Columns) - importanceShown; more > 0 {
		fmt.Fprintf(w, "%d more columns: --json lists them\n", more)
	}
	if len(i.Columns) == 0 || i.Columns[0].Dependence == nil {
		return
	}
	of, output := e.Positive, 0
	for k, c := range e.Classes { // show the dependence only for the most frequent class
		if c.Rows > e.Classes[output].Rows || k == 0 {
			of, output = c.Class, k
		}
	}
	if of != "" {
		of = " of " + of
	}
	fmt.Fprintf(w, "\nPartial dependence: mean prediction%s if all rows had the given value\n", of)
	lines = nil
	for _, c := range i.Columns {
		for _, p := range c.Dependence {
			value := display.TruncateWithEllipsis(string(p.Value), 40)
			if x, err := strconv.ParseFloat(value, 64); err == nil {
				value = display.FormatNumber(&x)
			}
			lines = append(lines, []string{display.TruncateWithEllipsis(c.Name, 40), value, display.FormatNumber(&p.Mean[output])})
		}
	}
	display.Table(w, "COLUMN VALUE PREDICTION", lines)
}
