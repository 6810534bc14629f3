package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/features"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
)

func newFeaturesCommand(a *app) *cobra.Command {
	var (
		o      features.Options
		format string
	)
	cmd := &cobra.Command{
		Use:   "features {JOB.yaml | JOB.sql} [TOPIC|FILE] --output TABLE.parquet",
		Short: "Export rows together with the columns that a job computes",
		Long: `Write the rows of a topic or file to a table, together with the columns that a job computes:
expressions such as ln(1 + amount), and windowed counts, sums and means per key. Rows that the job's
where condition excludes are left out.

Values are point-in-time correct: each row's aggregates cover the row itself and the rows that the
job reads before it. A topic's output is in the order of event time if the job has windows and
merges its partitions, and otherwise by partition and offset. It covers the whole topic, regardless of
stream.from. Rows without a time are skipped and counted.

Without TOPIC or FILE, the job's own topic is read. A name with a file extension (.csv, .parquet) is
taken as a file, as is a quoted pattern, or a folder with a slash. The windows of a file that is not
in time order are computed by time. The table keeps the file's order, unless it gets rows of 0.

If the statement takes its label from another topic, rows that lack the label get it from that topic
or from --labels. It is null if the job's pipe would leave the row out, because its label cannot be known.

For a statement with INSERT INTO, the table has the rows that the pipe would write. The cluster is not changed.

The extension of --output selects Parquet, Arrow or CSV. If the input already has a column with the
name of a count, sum or mean, that column is kept. An expression replaces an input column of the
same name.`,
		Example: `  tidemill features fraud.yaml payments --output payments.parquet
  tidemill features fraud.yaml payments.csv --output table.csv
  tidemill features fraud.sql payments.csv --labels chargebacks.csv --output table.csv`,
		Args: argCountValidator(1, 2, "JOB.yaml"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if o.Output == "" {
				return tidemill.Invalid("--output is missing", "name the table to write: --output TABLE.parquet")
			}
			o.Job, o.Read.Format = given[0], file.Format(format)
			if len(given) > 1 {
				o.Input = given[1]
			}
			o.Stdin, o.NewParquet, o.Console = a.in, parquet.NewWriter, a.console()
			r, err := features.Run(cmd.Context(), o)
			if err != nil {
				return err
			}
			return a.printResult(r, func(w io.Writer) { showFeatureTableSummary(w, r) })
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&o.Output, "output", "", "table to write: a name that ends in .parquet, .arrow or .csv")
	addJoinFlag(cmd, &o.Join, joinTopicHelp)
	addLabelsFlag(cmd, &o.Labels)
	addStreamClientFlags(cmd, &o.Target, &o.StreamURL)
	fl.StringVar(&format, "format", "", "format of FILE: "+formatHelp)
	addTextLayoutFlags(cmd, &o.Read)
	_ = cmd.MarkFlagFilename("output", "parquet", "arrow", "csv")
	setFlagHelpGroup(cmd, inputGroup, "format")
	return cmd
}

// showFeatureTableSummary prints the name and size of the written table, and the notes on its rows.
func showFeatureTableSummary(w io.Writer, r *features.Result) {
	fmt.Fprintf(w, "%s: %s rows", r.Output, display.Count(r.Rows))
	if len(r.Made) > 0 {
		fmt.Fprintf(w, " with %s", display.EscapeCell(strings.Join(r.Made, ", ")))
	}
	fmt.Fprintln(w)
	for _, n := range r.Notes {
		fmt.Fprintln(w, n)
	}
}
