package main

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/dev/learnbench"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
)

func newBenchLearnCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg learnbench.Config
	)
	cmd := &cobra.Command{
		Use:   "learn",
		Short: "Time tidemill learn on whole files, next to LightGBM, CatBoost and Vowpal Wabbit",
		Long: `Write generated tables as CSV and Parquet files, and time the whole command tidemill learn on each.
LightGBM, CatBoost and Vowpal Wabbit read the same files. The runs of the systems alternate.

  clicks   13 numbers and 26 categories, two classes; --rows rows
  reviews  a text of 40 words, two ids and a number, two classes; a tenth as many rows
  catalog  a short text, two categories and two numbers, 20 classes; a fiftieth as many rows

Each run has its wall time, CPU time and peak memory, the time of each stage, and the log loss on
rows that follow those of the file. pip installs the other systems from its configured index.` + suiteOutput,
		Example: `  tidemill bench learn
  tidemill bench learn --tables clicks --formats csv --only tidemill,lightgbm --runs 5
  tidemill bench learn --only tidemill --rows 200000 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Binary, err = benchrun.Executable(); err != nil {
				return err
			}
			if slices.ContainsFunc(cfg.Systems, func(s string) bool { return s != learnbench.Own }) {
				if cfg.Venv, err = benchrun.PeersVenvDir(cfg.Venv); err != nil {
					return err
				}
			}
			cfg.Seed, cfg.Runs, cfg.Parquet = f.Seed, f.Runs, parquet.NewWriter
			cfg.Say = func(s string) { a.notef("%s", s) }
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir = dir
				return learnbench.Run(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	fl := cmd.Flags()
	fl.Int64Var(&cfg.Rows, "rows", 1_000_000, "rows of clicks")
	fl.StringSliceVar(&cfg.Tables, "tables", []string{"clicks", "reviews", "catalog"}, "tables to learn")
	fl.StringSliceVar(&cfg.Formats, "formats", []string{"csv", "parquet"}, "formats of the files")
	fl.StringSliceVar(&cfg.Systems, "only", learnbench.SystemNames(), "systems to measure")
	fl.StringVar(&cfg.Venv, "venv", "", "Python environment for the peers, kept between runs (default tidemill/peers in the user's cache directory)")
	fl.StringVar(&cfg.Python, "python", "", "Python interpreter that creates the environment (default the first found of 3.11 to 3.13)")
	_ = cmd.MarkFlagDirname("venv")
	return cmd
}
