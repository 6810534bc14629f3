package main

import (
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
)

func newBenchFeaturesCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg bench.FeaturesConfig
	)
	cmd := &cobra.Command{
		Use:   "features",
		Short: "Time each feature through the command line, HTTP, gRPC and Python, next to a peer",
		Long: `Measure the CPU time of each feature on a small generated input, and on inputs with ten times its
rows, columns and keys. The peer is the tool that users would pick otherwise, such as DuckDB or LightGBM.
pip installs the peers from its configured index. One run of all features takes about a quarter of an hour.

  of-peer   CPU time divided by the peer's
  of-other  CPU time divided by that of the program in --against
  growth    CPU time divided by that on the small input` + suiteOutput,
		Example: `  tidemill bench features --package python/src --runs 1
  tidemill bench features --only explain,produce-xlsx --against ./tidemill-old`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Binary, err = benchrun.Executable(); err != nil {
				return err
			}
			if cfg.Venv, err = benchrun.PeersVenvDir(cfg.Venv); err != nil {
				return err
			}
			cfg.Seed, cfg.Runs, cfg.Say = f.Seed, f.Runs, func(s string) { a.notef("%s", s) }
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir = dir
				return bench.Features(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	fl := cmd.Flags()
	fl.StringSliceVar(&cfg.Only, "only", nil, "features to measure (default all)")
	fl.Float64Var(&cfg.Scale, "scale", 1, "factor for the rows of all inputs")
	fl.StringVar(&cfg.Package, "package", "", "folder python/src of this program's source, for the cases of Python and gRPC")
	fl.StringVar(&cfg.Against, "against", "", "another tidemill program to measure on the same inputs")
	fl.StringVar(&cfg.AgainstPackage, "against-package", "", "folder python/src of the other program's source")
	fl.StringVar(&cfg.Venv, "venv", "", "Python environment for the peers, kept between runs (default tidemill/peers in the user's cache directory)")
	fl.StringVar(&cfg.Python, "python", "", "Python interpreter that creates the environment (default the first found of 3.11 to 3.13)")
	for _, name := range []string{"package", "against-package", "venv"} {
		_ = cmd.MarkFlagDirname(name)
	}
	return cmd
}
