package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/modelctl"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
)

func newReportCommand(a *app) *cobra.Command {
	var (
		f             evaluateFlags
		page          string
		withoutValues bool
	)
	cmd := &cobra.Command{
		Use:   "report MODEL[@V] [FILE|TOPIC]",
		Short: "Write an HTML report with charts about a model",
		Long: `Write one HTML file about a model: its loss over time next to a constant baseline, its calibration,
lag and freshness, and a binary model's curves at its label delay. Given a file or topic of labelled
rows, the report has the metrics of tidemill evaluate and the precision-recall and ROC curves for
those rows, and the importance of each column.

The file is self-contained, and has no scripts except a search among many series. It contains the
names of columns and classes, the job's condition and the values of the --by column. The report on
a forecast also has the keys and labels of some series, and the output of --json has common values of
the most important columns; --without-values leaves both out. The report has no other data from the
rows, except summaries such as the range of a drifting column.`,
		Example: `  tidemill report churn --html churn.html
  tidemill report churn last-month.csv --by country --html churn.html
  tidemill report churn --json`,
		Args: argCountValidator(1, 2, "MODEL[@V]", "FILE|TOPIC"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if len(given) > 1 {
				f.rows.Path = given[1]
			}
			if page == "" && !a.json {
				return tidemill.Invalid("no file to write the report to", "name one with --html FILE")
			}
			if err := f.check(cmd); err != nil {
				return err
			}
			if f.rows.Path == "" && (f.By != "" || f.All || f.Label != "" || f.rows.Labels != "") {
				return tidemill.Invalid("--by, --all, --label and --labels need labelled rows", "name a file or topic that has them")
			}
			f.Importance, f.ImportanceOptional = true, true
			f.rows.Model, f.rows.Stdin, f.rows.Console = given[0], a.in, a.console()
			r, err := modelctl.NewReport(cmd.Context(), f.rows, f.Options, withoutValues)
			if err != nil {
				return err
			}
			r.HTML = page
			if page != "" {
				if err := writeHTMLFileAtomically(page, r.Page); err != nil {
					return err
				}
			}
			return a.printResult(r, func(w io.Writer) { fmt.Fprintf(w, "the report on %s is in %s\n", r.Model, page) })
		},
	}
	f.add(cmd)
	cmd.Flags().StringVar(&page, "html", "", "file to write the page to")
	cmd.Flags().BoolVar(&withoutValues, "without-values", false, "leave out the keys and labels of series, and the values of columns")
	return cmd
}

// writeHTMLFileAtomically writes an HTML page, so that a partial page never has the final name.
func writeHTMLFileAtomically(name string, page interface{ WriteHTML(io.Writer) error }) error {
	f, err := atomicfile.Create(name, 0o666)
	if err != nil {
		return input.WrapFileError(name, err)
	}
	defer f.Discard()
	if err := page.WriteHTML(f); err != nil {
		return err
	}
	return f.Commit()
}
