package main

import (
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
)

func newBenchLargeCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg bench.LargeConfig
	)
	cmd := &cobra.Command{
		Use:   "large",
		Short: "Measure a model with millions of embeddings: memory, bytes per version, freshness, recovery",
		Long: `Start a stream, a trainer, two parameter servers, a worker and a replica as processes on this machine.
Fill the embedding table of a DeepFM to the given size, then append clicks at a steady rate. Report
the memory of each role, the bytes that the store receives, the bytes and CPU time of one version,
the age of the served model, and the time and memory that a restart takes.

A million rows of 16 floats need about 0.5 GB of memory and 0.5 GB of disk.` + suiteOutput,
		Example: `  tidemill bench large --rows 2000000
  tidemill bench large --rows 100000000 --dim 4`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Binary, err = benchrun.Executable(); err != nil {
				return err
			}
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Seed, cfg.Events = dir, f.Seed, a.printBenchEvent
				return bench.Large(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	fl := cmd.Flags()
	_ = fl.MarkHidden("runs") // --runs does not apply, because each table size runs once
	fl.Int64SliceVar(&cfg.Rows, "rows", nil, "sizes of the embedding table (default 2000000,20000000)")
	fl.IntVar(&cfg.Dim, "dim", 0, "floats per embedding (default 16)")
	fl.StringVar(&cfg.Values, "values", "", "precision of the embeddings: float32, bfloat16, float16 or int8 (default float32)")
	fl.IntVar(&cfg.Rate, "rate", 0, "new rows of the stream per second (default 200)")
	fl.DurationVar(&cfg.Lasts, "for", 0, "length of the steady measurement (default 3m)")
	fl.BoolVar(&cfg.Quick, "quick", false, "use tiny sizes, to check that the benchmark works")
	return cmd
}
