package main

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/cli/demo"
	"github.com/tidemill/tidemill/internal/cli/display"
)

func newBenchStalenessCommand(a *app) *cobra.Command {
	cfg := bench.StalenessConfig{}
	cmd := &cobra.Command{
		Use:   "staleness",
		Short: "Compare speed and loss of synchronous, bounded and asynchronous training on real data",
		Long: `Train on the demo's streams with each value of train.staleness. Print rows per second and
progressive loss, as a Markdown table or as one JSON line per result.

To measure training alone, one process runs all roles, the stream is filled beforehand, nothing is
served, and the only snapshot is taken at the end.`,
		Example: `  tidemill bench staleness
  tidemill bench staleness --data power --staleness 0,1,-1 --runs 5 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, d := range cfg.Data {
				if _, err := demo.FindWorkload(d); err != nil {
					return err
				}
			}
			for _, s := range cfg.Staleness {
				if s < -1 {
					return tidemill.Invalid("--staleness %d is out of range", "give 0, a number of batches, or -1 for no bound", s)
				}
			}
			if cfg.Partitions < 1 || cfg.Slots < 1 || cfg.Runs < 1 || cfg.Batch < 0 || cfg.Rows < 0 {
				return tidemill.Invalid("--partitions, --slots and --runs must be at least 1, and --batch and --rows must not be negative", "leave them out for their defaults")
			}
			dir, err := benchrun.Dir("", "staleness")
			if err != nil {
				return err
			}
			defer os.RemoveAll(dir)
			cfg.Dir = dir
			failed := error(nil)
			cfg.Done = func(r bench.StalenessResult) {
				if a.json && failed == nil {
					failed = a.printJSON(r)
				}
				if !a.json {
					a.notef("%s at staleness %d: %s rows/s", r.Data, r.Staleness, display.Count(int64(r.RowsPerSecond)))
				}
			}
			all, err := bench.Staleness(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			if !a.json {
				writeStalenessTable(a.out, all)
			}
			return failed
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&cfg.Data, "data", []string{"power", "intrusion"}, "demo streams to train on")
	f.IntSliceVar(&cfg.Staleness, "staleness", []int{0, 1, 4, 16, -1}, "values of train.staleness to compare")
	f.IntVar(&cfg.Partitions, "partitions", 4, "partitions of the topic, and lanes of the job")
	f.IntVar(&cfg.Slots, "slots", 2, "batches computed at the same time")
	f.IntVar(&cfg.Batch, "batch", 0, "rows per batch (default: the example's)")
	f.IntVar(&cfg.Rows, "rows", 0, "train on only the first N rows (default: all)")
	f.IntVar(&cfg.Runs, "runs", 3, "runs per setting; the run with the median speed is reported")
	return cmd
}

// writeStalenessTable writes results as Markdown.
func writeStalenessTable(w io.Writer, all []bench.StalenessResult) {
	data := ""
	for _, r := range all {
		if r.Data != data {
			data = r.Data
			fmt.Fprintf(w, "\n%s: %s rows, batches of %d, %d partitions, %d slots, median of %d; %d processors, %s\n\n", data, display.Count(r.Rows), r.Batch, r.Partitions, r.Slots, r.Runs,
				runtime.NumCPU(), strings.Join([]string{runtime.GOOS, runtime.GOARCH, runtime.Version()}, " "))
			fmt.Fprint(w, "| staleness | rows/s | slowest to fastest | loss | of the last 5,000 | spread of the loss | accuracy | digests |\n|---:|---:|---:|---:|---:|---:|---:|---:|\n")
		}
		fmt.Fprintf(w, "| %d | %s | %s to %s | %s | %s | %s | %s | %d |\n", r.Staleness, display.Count(int64(r.RowsPerSecond)), display.Count(int64(r.Slowest)), display.Count(int64(r.Fastest)),
			display.Number(r.Loss), display.Number(r.LastLoss), display.Number(r.LossSpread), display.Number(r.Accuracy), r.Digests)
	}
}
