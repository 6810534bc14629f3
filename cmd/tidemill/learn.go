package main

import (
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/learn"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
)

func newLearnCommand(a *app) *cobra.Command {
	var (
		l      learn.Options
		format string
	)
	cmd := &cobra.Command{
		Use:   "learn FILE… {--label COLUMN [--delay TIME [--sum]] | --anomalies | --recommend COLUMN --by COLUMN}",
		Short: "Train and serve a model from a table, given only the label column",
		Long: `Load a table's rows into the stream, infer each column's type, train a model and serve it.

Each row is predicted before it is trained on (progressive validation). The resulting loss is shown
next to that of a constant baseline. A classifier's accuracy is also compared with repeating the last
label. The newest version serves once the job's versions have proven better than the baseline.

The command uses the node that runs on this machine. If there is none, it starts its own, which
serves until Ctrl-C and keeps its data.

A table that is sorted by its label, or by a column that predicts the label, is first sorted by time
or shuffled. Running the command again on the same table trains nothing twice. If the table has
grown, only the new rows are trained. A table with different rows creates new versions of the model.
Another --label, --task, --ignore, --delay, --time, --zone or kind of series starts a new job. Ctrl-C
stops training; the same command continues.

The model is trained to answer rows that come long after the table, without any further labels
(--delay forever). If it will keep learning from labels that arrive after a known time, give that time.

With --anomalies the model needs no label. It learns what is usual, and the command prints the most
unusual incidents and rows with their reasons. --output writes all rows, with the columns prediction (the score), tail
(the share of rows that score as high), alert (the row opens or doubles an incident) and why.

A job file is written next to the first input file. Edit it to change any inferred setting.

With --json the output is one object: model, rows, loss, constant_loss, accuracy, auc,
relative_error (for regression: the squared error divided by that of the baseline), served_version,
decision, reason, columns, notes, left_out, rows_per_second, task, classes (the label's values in the order
of the predictions) and stages (the seconds of read, start, store, choose, train and gate).
The figures from loss to relative_error are progressive; served has those at the label delay.
--anomalies adds alerts, incidents and unusual.`,
		Example: `  tidemill learn clicks.csv --label clicked
  tidemill learn monday.parquet tuesday.parquet --label price --exit --json
  tidemill learn logins.csv --anomalies --by user --output scored.csv`,
		Args: argCountValidator(1, -1, "FILE"),
		RunE: func(cmd *cobra.Command, given []string) (err error) {
			if l.Job.LacksLabel() {
				return tidemill.Invalid("--label is missing",
					"name the column to predict: tidemill learn "+given[0]+" --label COLUMN; to find unusual rows without a label, write --anomalies")
			}
			if err := l.Job.Check(); err != nil {
				return err
			}
			if err := input.CheckTable(given...); err != nil {
				return err
			}
			l.Table.Files, l.Table.Read.Format = given, file.Format(format)
			l.Console, l.Examples, l.NewParquet = a.console(), !a.json, parquet.NewWriter
			l.Node.LogFormat = "text"
			a.applyNodeOptionDefaults(cmd, &l.Node)
			return learn.Run(cmd.Context(), l, func(r *learn.Result) error { return a.printLearnResult(r, l.Job.Label) })
		},
	}
	fl := cmd.Flags()
	l.Job.Delay.Forever = true
	addJobDefinitionFlags(fl, &l.Job)
	addTargetNodeFlags(cmd, &l.Target)
	addStreamFlags(cmd, &l.Target, &l.StreamURL)
	addJoinFlag(cmd, &l.Join, joinHelp)
	fl.StringVar(&l.Job.Time, "time", "", "column with the time of the events (time.column), which orders the rows (default: inferred)")
	fl.BoolVar(&l.Exit, "exit", false, "exit after training instead of continuing to serve")
	fl.StringVar(&l.Output, "output", "", "with --anomalies: write the rows with their scores to this table: .csv, .parquet or .arrow")
	_ = cmd.MarkFlagFilename("output", "csv", "parquet", "arrow")
	fl.BoolVar(&l.NoJobFile, "no-job-file", false, "do not write a job file")
	fl.Uint64Var(&l.Table.Seed, "seed", 1, "seed for shuffling a sorted table")
	fl.StringVar(&format, "format", "", formatHelp)
	addTextLayoutFlags(cmd, &l.Table.Read)
	fl.StringVar(&l.Node.LogLevel, "log-level", "error", "log level of the node that this command starts: debug, info, warn or error")
	_ = cmd.RegisterFlagCompletionFunc("log-level", cobra.FixedCompletions(start.LogLevels, cobra.ShellCompDirectiveNoFileComp))
	setFlagHelpGroup(cmd, inputGroup, "format")
	setFlagHelpGroup(cmd, serverGroup, "log-level")
	return cmd
}
