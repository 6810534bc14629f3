package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
)

// columnsShown is the maximum number of inferred columns that are listed individually.
const columnsShown = 40

// showInferredColumnUses prints the inferred use of each column. It prints nothing if c is nil, which means that the job lists its
// features.
func showInferredColumnUses(w io.Writer, c *tidemill.Choice) {
	if c == nil {
		return
	}
	fmt.Fprintf(w, "\nColumns, inferred from %s rows\n", display.Count(int64(c.Rows)))
	var rows [][]string
	shown, rest := c.Columns, map[string]int{}
	if len(shown) > columnsShown {
		for _, u := range shown[columnsShown:] {
			rest[u.As]++
		}
		shown = shown[:columnsShown]
	}
	for _, u := range shown {
		rows = append(rows, []string{"  " + display.TruncateWithEllipsis(u.Name, 40), u.As, u.Why})
	}
	display.Table(w, "  COLUMN USED-AS WHY", rows)
	if len(rest) > 0 {
		var parts []string
		for _, as := range []string{
			tidemill.AsNumber, tidemill.AsBoth, tidemill.AsCategory, tidemill.AsWords, tidemill.AsNamed, tidemill.AsVector, tidemill.AsTime, tidemill.AsDate,
			tidemill.AsCount, tidemill.AsEarlier, tidemill.AsLabel, tidemill.AsWeight, tidemill.AsKey, tidemill.AsItem, tidemill.AsLeftOut,
		} {
			if rest[as] > 0 {
				parts = append(parts, fmt.Sprintf("%s: %d", as, rest[as]))
			}
		}
		fmt.Fprintf(w, "  … and %d more (%s)\n", len(c.Columns)-columnsShown, strings.Join(parts, ", "))
	}
	for _, n := range c.Notes {
		display.PrintParagraph(w, "  note: ", n)
	}
}

// addJobDefinitionFlags adds the flags that describe a job without a job file.
func addJobDefinitionFlags(f *pflag.FlagSet, j *jobfile.JobFromFlags) {
	f.StringVar(&j.Label, "label", "", "column to predict; all other settings are inferred from the data")
	f.BoolVar(&j.Anomalies, "anomalies", false, "find unusual rows, without a label")
	f.StringVar(&j.Recommend, "recommend", "", "column of the items to recommend, from a log of plays or purchases")
	f.StringSliceVar(&j.By, "by", nil, "with --recommend: columns of the user; with --anomalies: columns of a key, with whose earlier rows each row is also compared; with --sum: columns of a series")
	f.StringVar(&j.Alerts, "alerts", "", "with --anomalies: the budget of alerts (default: '1 in 1000')")
	f.StringVar(&j.Model, "model", "", "name of the model")
	f.StringVar(&j.Task, "task", "", "type of task: binary, regression or multiclass (default: inferred from the label's values)")
	f.StringSliceVar(&j.Ignore, "ignore", nil, "columns to leave out, such as one that leaks the label")
	f.Var(&j.Delay, "delay", "how late labels arrive (label.delay): 0, a duration such as 7d, a number of rows such as '50 rows', or forever")
	f.VarPF(&j.Missing, "fill-zeros", "", "with --delay: a step without a row has the label 0, as in a table of sales; with =false, its label is unknown (series.missing)").NoOptDefVal = "true"
	f.BoolVar(&j.Sum, "sum", false, "with --delay: forecast the label's sum for each series and step, from rows such as a till's lines (series.sum)")
	f.StringVar(&j.Step, "step", "", "with --sum or --fill-zeros: the length of a step, such as 1h or 7d (default: inferred)")
	f.StringVar(&j.Zone, "zone", "", "time zone of days and of times without an offset (time.zone), such as Europe/Berlin (default: UTC)")
}
