package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
)

func newBenchScale(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg bench.ScaleConfig
	)
	cmd := &cobra.Command{
		Use:   "scale",
		Short: "Compare distributed training with training in one process",
		Long: `Train a job in one process, then with equal numbers of workers and parameter servers, each in its
own process, plus a stream and a trainer. All processes run on this machine, so the result shows the
overhead of gRPC.` + suiteOutput,
		Example: `  tidemill bench scale
  tidemill bench scale --workers 2 --runs 5
  tidemill bench scale --workers 2 --hidden 256,128 --batch 2048`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.suite(&f, func(dir string) (_ *report.Report, err error) {
				if cfg.Binary, err = benchrun.Executable(); err != nil {
					return nil, err
				}
				cfg.Dir, cfg.Runs, cfg.Seed, cfg.Events = dir, f.Runs, f.Seed, a.event
				return bench.Scale(cmd.Context(), cfg)
			})
		},
	}
	suiteFlags(cmd, &f)
	fl := cmd.Flags()
	fl.StringVar(&cfg.Model, "model", tidemill.DeepFM, strings.Join(bench.ClicksModels(), " or "))
	fl.IntSliceVar(&cfg.Hidden, "hidden", []int{1024, 512}, "widths of deepfm's layers")
	fl.IntVar(&cfg.Batch, "batch", 8192, "rows per batch")
	fl.Int64Var(&cfg.Rows, "rows", 200_000, "rows of the stream")
	fl.IntVar(&cfg.Staleness, "staleness", 0, "value of train.staleness")
	fl.IntSliceVar(&cfg.Workers, "workers", []int{1, 2, 4}, "numbers of workers, each with as many parameter servers")
	return cmd
}
