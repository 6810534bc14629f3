package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
)

func newBenchScaleCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg bench.ScaleConfig
	)
	cmd := &cobra.Command{
		Use:   "scale",
		Short: "Measure distributed training here, and project it for more machines",
		Long: `Train a job in one process, then with equal numbers of workers and parameter servers, each in its
own process, plus a stream and a trainer. All processes run on this machine, so the result shows the
overhead of gRPC.

Then project the rates of three default jobs on 1 to 32 machines, from the CPU time and the bytes of
each process. Each rate comes with its loss, its bound, and the rate that was timed on this machine.
The jobs are plain, with windows, and with a history. One machine of 8 and of 32 cores is projected
too, from the share of the work that is serial. --shapes runs only the projections: 8 stands for
eight nodes that are both worker and parameter server, and 8+4 for eight workers and four servers.` + suiteOutput,
		Example: `  tidemill bench scale
  tidemill bench scale --workers 2 --runs 5
  tidemill bench scale --workers 2 --hidden 256,128 --batch 2048
  tidemill bench scale --shapes 8,8+4 --jobs plain --trainer-cores 1`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runBenchmark(&f, func(dir string) (_ *report.Report, err error) {
				if cfg.Binary == "" {
					cfg.Binary, err = benchrun.Executable()
				} else if len(cfg.Shapes) == 0 {
					err = tidemill.Invalid("--binary applies only to projections", "give --shapes too")
				}
				if err != nil {
					return nil, err
				}
				cfg.Dir, cfg.Runs, cfg.Seed, cfg.Events = dir, f.Runs, f.Seed, a.printBenchEvent
				return bench.Scale(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	fl := cmd.Flags()
	fl.StringVar(&cfg.Model, "model", tidemill.DeepFM, strings.Join(bench.ClicksModels(), " or "))
	fl.IntSliceVar(&cfg.Hidden, "hidden", nil, "widths of deepfm's layers (default 1024,512, and a job's in projections)")
	fl.IntVar(&cfg.Batch, "batch", 0, "rows per batch (default 8192, and 512 in projections)")
	fl.Int64Var(&cfg.Rows, "rows", 0, "rows of the stream (default 200,000, and 524,288 in projections)")
	fl.IntVar(&cfg.Staleness, "staleness", 0, "value of train.staleness")
	fl.IntSliceVar(&cfg.Workers, "workers", nil, "numbers of workers (default 1,2,4, and 1 to 32 in projections)")
	fl.StringSliceVar(&cfg.Shapes, "shapes", nil, "clusters to project besides one node, such as 8,8+4")
	fl.StringSliceVar(&cfg.Jobs, "jobs", nil, "jobs to project: "+strings.Join(bench.ProjectedJobs(), ", ")+" (default all)")
	fl.IntVar(&cfg.TrainerCores, "trainer-cores", 0, "projected cores of the trainer, and of the stream (default 8)")
	fl.StringVar(&cfg.Binary, "binary", "", "tidemill program that the nodes run, such as an older build (default this one)")
	_ = cmd.MarkFlagFilename("binary")
	return cmd
}
