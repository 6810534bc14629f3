package main

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
)

func newBenchNetworkCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg bench.NetworkConfig
	)
	cmd := &cobra.Command{
		Use:   "network",
		Short: "Measure training behind a network delay, and compare it with PyTorch and TensorFlow",
		Long: `Start two workers, parameter servers, a trainer and a stream as processes on this machine. All calls
between them pass a proxy that adds a delay. --tables selects the measurements:

  trips   round trips and bytes per round; the counts do not depend on the machine's speed
  speed   rows per second with full-size rounds at each delay, and the ratio to no delay
  young   time and bytes for the first rows of a DeepFM job whose rounds grow from one row
  peers   the same DeepFM with two workers in PyTorch (DistributedDataParallel over gloo) and in
          TensorFlow (ParameterServerStrategy), behind the same delay, in alternating runs

Only peers needs Python. It uses the environment of tidemill bench peers, and creates it if it is
missing.` + suiteOutput,
		Example: `  tidemill bench network --tables trips
  tidemill bench network --tables speed --models deepfm --rtt 0,2ms --staleness 0,1,4
  tidemill bench network --tables young --rows 200000 --binary ./older-tidemill
  tidemill bench network --tables peers --pairs 5`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Binary == "" {
				if cfg.Binary, err = benchrun.Executable(); err != nil {
					return err
				}
			}
			if slices.Contains(cfg.Tables, "peers") || len(cfg.Tables) == 0 && !cfg.Quick {
				if cfg.Venv, err = benchrun.PeersVenvDir(cfg.Venv); err != nil {
					return err
				}
			}
			if cmd.Flags().Changed("runs") {
				cfg.Runs = f.Runs
			}
			cfg.Compared = func(part []bench.PeerResult) { printPeerComparison(a.err, part) }
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Seed, cfg.Events = dir, f.Seed, a.printBenchEvent
				return bench.Network(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	fl := cmd.Flags()
	fl.Lookup("runs").Usage = "speed: repetitions of each measurement"
	fl.StringSliceVar(&cfg.Tables, "tables", nil, "measurements: trips, speed, young, peers (default all)")
	fl.StringSliceVar(&cfg.Models, "models", nil, "trips and speed: auto, logistic, deepfm, windows (default all for trips, the first three for speed)")
	fl.IntSliceVar(&cfg.Servers, "ps", nil, "numbers of parameter servers, stated as train.ps; 0 starts two and lets the job choose (default 1,2,4 for trips, else 2)")
	fl.DurationSliceVar(&cfg.Delays, "rtt", nil, "round-trip times (default 0,0.5ms,2ms,10ms for speed, 2ms for young and peers)")
	fl.IntSliceVar(&cfg.Staleness, "staleness", nil, "trips and speed: values of train.staleness (default 0)")
	fl.IntVar(&cfg.Lanes, "lanes", 0, "value of train.lanes, an even number (default 4)")
	fl.IntVar(&cfg.Batch, "batch", 0, "rows per lane and round; a round of auto always has 32 rows (default 512)")
	fl.IntVar(&cfg.Slots, "slots", 0, "batches that each worker computes at the same time (default half of the cores)")
	fl.Int64Var(&cfg.Rounds, "rounds", 0, "rounds per pass (default 40 for trips; for speed 300, and 600 of auto)")
	fl.Int64Var(&cfg.Rows, "rows", 0, "rows per pass (default 1,000,000 for young, 500,000 for peers)")
	fl.IntVar(&cfg.Pairs, "pairs", 0, "peers: pairs of runs (default 3)")
	fl.StringSliceVar(&cfg.Only, "only", nil, "peers to run: tensorflow, torch (default both)")
	fl.StringVar(&cfg.Binary, "binary", "", "tidemill program that the nodes run, such as an older build (default this one)")
	fl.BoolVar(&cfg.Quick, "quick", false, "use tiny sizes and leave out peers, to check that the benchmark works")
	addVenvFlags(cmd, &cfg.Venv, &cfg.Python)
	_ = cmd.MarkFlagFilename("binary")
	return cmd
}
