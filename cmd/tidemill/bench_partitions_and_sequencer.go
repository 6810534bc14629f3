package main

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

func newBenchPartitionsCommand(a *app) *cobra.Command {
	var cfg bench.PartitionsConfig
	cmd := &cobra.Command{
		Use:   "partitions",
		Short: "Compare the loss of jobs on many partitions with their loss on one",
		Long: `Train the same jobs, with default settings, on the same rows of Elec2 in one partition and in many.
Print the progressive loss with many partitions divided by the loss with one, as a Markdown table or
as one JSON line per result. The linear model predicts the demand; the others predict whether the
price rises.

Rows are dealt to the partitions in turn and have no time column (turn), or they are dealt by a key
with a Zipf distribution and have one (zipf). They are produced before the jobs start (backlog) or
while they run (live). Live jobs are compared with a live job on one partition.

With default settings, the rounds of so few rows need only one lane. With --round, all lanes share
every round.`,
		Example: `  tidemill bench partitions
  tidemill bench partitions --arrival backlog
  tidemill bench partitions --model deepfm --partitions 32 --round 64 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Rows < 1 || cfg.Rate < 1 {
				return tidemill.Invalid("--rows and --rate must be at least 1", "leave them out for their defaults")
			}
			if cfg.Dir, err = benchrun.Dir("", "partitions"); err != nil {
				return err
			}
			defer os.RemoveAll(cfg.Dir)
			cfg.Events = a.printBenchEvent
			all, err := bench.Partitions(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			if !a.json {
				writePartitionsTable(a.out, all, &cfg)
				return nil
			}
			return printJSONLines(a, all)
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&cfg.Models, "model", nil, "architectures: auto, logistic, linear, deepfm (default all)")
	f.IntSliceVar(&cfg.Partitions, "partitions", []int{4, 16, 64, 256}, "numbers of partitions to compare with one")
	f.StringSliceVar(&cfg.Layouts, "layout", nil, "how rows are dealt to partitions: turn, zipf (default both)")
	f.StringSliceVar(&cfg.Arrivals, "arrival", nil, "when rows are produced: backlog, live (default both)")
	f.IntVar(&cfg.Rows, "rows", 20_000, "train on the first N of the 45,312 rows")
	f.IntVar(&cfg.Rate, "rate", 1000, "rows per second of live topics")
	f.IntVar(&cfg.Round, "round", 0, "rows of every round (default: rounds grow from one row)")
	f.Uint64Var(&cfg.Seed, "seed", 1, "seed of the keys")
	return cmd
}

// writePartitionsTable writes results as Markdown, with a column for each number of partitions.
func writePartitionsTable(w io.Writer, all []bench.PartitionsResult, cfg *bench.PartitionsConfig) {
	partitions := cfg.Partitions
	fmt.Fprintf(w, "Progressive loss divided by that of one partition: %s rows of Elec2. * marks the digest of one partition.\n\n", display.Count(all[0].Rows))
	fmt.Fprint(w, "| arrival | layout | model | loss with 1 |")
	for _, n := range partitions {
		fmt.Fprintf(w, " %d |", n)
	}
	fmt.Fprintf(w, "\n|---|---|---|---:|%s\n", strings.Repeat("---:|", len(partitions)))
	for row := range slices.Chunk(all, len(partitions)) {
		fmt.Fprintf(w, "| %s | %s | %s | %s |", row[0].Arrival, row[0].Layout, row[0].Model, numtext.Short(row[0].OneLoss))
		for _, r := range row {
			mark := ""
			if r.SameDigest {
				mark = "*"
			}
			fmt.Fprintf(w, " %.3f%s |", r.Ratio, mark)
		}
		fmt.Fprintln(w)
	}
	for _, r := range all {
		if r.Model == all[0].Model && r.Rate > 0 && r.Rate < 0.9*float64(cfg.Rate) {
			fmt.Fprintf(w, "\nThe live topic of %d partitions (%s) received only %.0f rows/s; --model trains fewer jobs at a time.", r.Partitions, r.Layout, r.Rate)
		}
	}
	fmt.Fprintln(w)
}

func newBenchSequencerCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg bench.SequencerConfig
	)
	cmd := &cobra.Command{
		Use:   "sequencer",
		Short: "Measure the rate at which one sequencer puts rows into time order",
		Long: `Fill a topic of the embedded stream with generated clicks, and let one sequencer order all partitions
by their time column. Nothing is trained. A job whose topic receives more rows per second than this
needs train.order: off.` + suiteOutput,
		Example: `  tidemill bench sequencer
  tidemill bench sequencer --partitions 64 --write 1024 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Runs, cfg.Seed, cfg.Events = dir, f.Runs, f.Seed, a.printBenchEvent
				return bench.Sequencer(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	fl := cmd.Flags()
	fl.Int64Var(&cfg.Rows, "rows", 500_000, "rows in the topic")
	fl.IntSliceVar(&cfg.Partitions, "partitions", []int{8, 256}, "numbers of partitions")
	fl.IntSliceVar(&cfg.Writes, "write", []int{4096, 65536}, "rows that the producer deals to the partitions at a time")
	return cmd
}
