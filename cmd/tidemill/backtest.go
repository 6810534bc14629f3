package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/backtestinput"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node/backtest"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
)

// backtestFlags holds the raw flag values of `tidemill backtest`. Its method config parses them.
type backtestFlags struct {
	from, until, delay, period, time string
	html, output                     string
	share                            []float64
	step                             int64
}

func newBacktestCommand(a *app) *cobra.Command {
	var (
		f  backtestFlags
		in backtestinput.Options
	)
	cmd := &cobra.Command{
		Use:   "backtest JOB… [FILE|TOPIC]",
		Short: "Replay history, and measure the loss that jobs and model files would have served",
		Long: `Replay labelled rows in event time, and print the loss of the answers that clients would have got,
in all and by period. Each loss is compared with the baseline, with the last known label and with the
other JOBs, with a 95 % confidence interval for each difference. The cluster is not changed, and is
not needed if all arguments are files. A job that recommends is compared with recent popularity, also
by its hit rate and NDCG at 10 on about 20,000 of the rows.

For a binary label it also prints the average precision, the AUC, and the threshold, precision and
recall when --share of the rows are flagged. --output writes the scored rows with the answers.

JOB is a job file (YAML or SQL), the name of a job in the cluster, or a model file that tidemill
import accepts. All JOBs must predict the same label. The rows are those of FILE or TOPIC, by default
of the first job's topic.

Each job is trained anew, as if it had been submitted at --from with the labels known by then. From
there on each row is answered by the gate's choice, and its label arrives --delay later. The delay
describes the stream, and does not change the jobs. Its default is the jobs' label.delay, or the
interval of their label join. With --delay forever, training ends at --from.

--from and --until take a time (2026-05-01 or 2026-05-01T12:00:00Z), a count (5000 rows) or a share
of all rows (70%). See docs/guide/backtest.md.`,
		Example: `  tidemill backtest fraud deeper.yaml --from 2026-05-01 --until 2026-06-01
  tidemill backtest job.yaml model.txt payments.csv --from 70% --delay 7d --html backtest.html
  tidemill backtest chargebacks.sql payments.csv --labels chargebacks.csv --share 0.005 --output scored.csv`,
		Args: argCountValidator(1, -1, "JOB"),
		RunE: func(cmd *cobra.Command, given []string) error {
			cfg, err := f.config()
			if err != nil {
				return err
			}
			in.Args, in.Stdin, in.Console = given, a.in, a.console()
			done, err := backtestinput.Resolve(cmd.Context(), in, &cfg)
			if err != nil {
				return err
			}
			defer done()
			if f.output != "" {
				if err := input.CheckNotInput(f.output, slices.Concat(given, []string{in.Rows, in.Labels})...); err != nil {
					return err
				}
			}
			return a.backtest(cmd.Context(), cfg, f.html, f.output)
		},
	}
	addTargetNodeFlags(cmd, &in.Target)
	addStreamFlags(cmd, &in.Target, &in.StreamURL)
	addTextLayoutFlags(cmd, &in.Read)
	fl := cmd.Flags()
	fl.StringVar(&f.from, "from", "", "where scoring begins; earlier rows only train (default: after a tenth of the rows)")
	fl.StringVar(&f.until, "until", "", "where scoring ends (default: after the last row)")
	fl.StringVar(&f.delay, "delay", "", "how late labels arrive: 0, a duration such as 7d, a count such as '50 rows', or forever (default: the jobs' label delay)")
	fl.StringVar(&f.period, "period", "", "length of a period, such as 1d or '5000 rows' (default: at most 24 periods)")
	fl.StringVar(&f.time, "time", "", "column with the event time (default: the jobs' time column, or a timestamp column whose values rise)")
	fl.Int64Var(&f.step, "step", 0, "labels between two updates of the served model (default: the most that barely changes the loss)")
	fl.StringVar(&f.html, "html", "", "also write the tables and charts to this file")
	fl.Float64SliceVar(&f.share, "share", nil, "for a binary label, measure the precision and recall when at most this share of the rows is flagged (default: 0.01)")
	fl.Lookup("share").DefValue = "" // otherwise the help would show [] as the default
	fl.StringVar(&f.output, "output", "", "write the scored rows with each JOB's predictions to this table: .csv, .parquet or .arrow")
	_ = cmd.MarkFlagFilename("output", "csv", "parquet", "arrow")
	fl.StringVar(&in.Rows, "rows", "", "file or topic with the rows, instead of the last argument")
	addLabelsFlag(cmd, &in.Labels)
	addJoinFlag(cmd, &in.Join, joinTopicHelp)
	fl.StringVar(&in.Format, "format", "", formatHelp)
	fl.StringVar(&in.Import.Label, "label", "", "column that model files predict, if no JOB is a job")
	fl.StringSliceVar(&in.Import.Columns, "columns", nil, "input columns in order, for model files that do not name them")
	fl.StringVar(&in.Import.Positive, "positive", "", "class in the model files that corresponds to the positive label (default: the class of the same name)")
	setFlagHelpGroup(cmd, inputGroup, "format")
	return cmd
}

// config parses the flags into a backtest configuration. It fills in only the fields that have a flag.
func (f *backtestFlags) config() (cfg backtest.Config, err error) {
	cfg.Time, cfg.Step, cfg.Shares = f.time, f.step, f.share
	for _, share := range f.share {
		if !(share > 0 && share <= 1) {
			return cfg, tidemill.Invalid("--share %v is out of range", "give a number above 0 and at most 1, such as 0.05 for 5 %", share)
		}
	}
	if f.step < 0 {
		return cfg, tidemill.Invalid("--step is %d", "give 1 or more labels, or leave it out", f.step)
	}
	if f.from != "" {
		if cfg.From, err = backtest.ParseRowOrTimePosition(f.from); err != nil {
			return cfg, fmt.Errorf("--from: %w", err)
		}
	}
	if f.until != "" {
		if cfg.Until, err = backtest.ParseRowOrTimePosition(f.until); err != nil {
			return cfg, fmt.Errorf("--until: %w", err)
		}
	}
	if f.delay != "" {
		delay, err := spec.ParseLabelDelay(f.delay)
		if err != nil {
			return cfg, fmt.Errorf("--delay: %w", err)
		}
		cfg.Delay = &delay
	}
	if f.period != "" {
		if cfg.Period, err = spec.ParseLabelDelay(f.period); err != nil || cfg.Period.Time.Milliseconds() == 0 && cfg.Period.Rows == 0 {
			return cfg, tidemill.Invalid("--period %q is not the length of a period", "write a duration such as 1d, or a count such as 5000 rows", f.period)
		}
	}
	return cfg, nil
}

func (a *app) backtest(ctx context.Context, cfg backtest.Config, page, output string) (err error) {
	if page != "" { // check the folder before the backtest runs
		if _, err := os.Stat(filepath.Dir(page)); err != nil {
			return input.WrapFileError(page, err)
		}
	}
	var table *input.OutputTable
	if output != "" {
		if table, err = input.CreateOutputTable(output, parquet.NewWriter); err != nil {
			return err
		}
		cfg.Output = table
	}
	b := a.console().NewBar()
	cfg.Progress = func(done, all int64) {
		if all == 0 {
			b.Show(-1, fmt.Sprintf("reading: %s rows", display.Count(done)))
		} else {
			b.Show(float64(done)/float64(all), fmt.Sprintf("%s of %s rows", display.Count(done), display.Count(all)))
		}
	}
	r, err := backtest.Run(ctx, cfg)
	b.Done()
	if table != nil {
		err = table.Close(err)
	}
	if err != nil {
		return err
	}
	if page != "" {
		if err := writeHTMLFileAtomically(page, r.ChartPage()); err != nil {
			return err
		}
	}
	return a.printResult(r, func(w io.Writer) {
		for _, line := range r.Summary() {
			display.PrintParagraph(w, "", display.EscapeCell(line))
		}
		for _, t := range r.Tables() {
			fmt.Fprintf(w, "\n%s\n", t.Title)
			rows := append([][]string{t.Head}, t.Rows...)
			for i, row := range rows {
				rows[i] = append([]string{"  " + row[0]}, row[1:]...)
			}
			display.PrintTable(w, rows[0], rows[1:])
		}
		if len(r.Notes) > 0 {
			fmt.Fprintln(w)
		}
		for _, note := range r.Notes {
			display.PrintParagraph(w, "note: ", display.EscapeCell(note))
		}
		if page != "" {
			fmt.Fprintf(w, "\nThe charts are in %s.\n", page)
		}
		if output != "" {
			fmt.Fprintf(w, "\nThe predictions are in %s.\n", output)
		}
	})
}
