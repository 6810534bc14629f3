package main

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/cli/parse"
)

func newBenchServeCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg bench.ServeConfig
	)
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Measure prediction throughput and latency by protocol and request size",
		Long: `Train a click model, serve it, and send it requests over gRPC and HTTP. Each client waits for a
response before it sends the next request. Clients and server share the machine.` + suiteOutput,
		Example: `  tidemill bench serve
  tidemill bench serve --model deepfm --batch 1,64 --clients 8`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Runs, cfg.Seed, cfg.Events = dir, f.Runs, f.Seed, a.printBenchEvent
				return bench.Serve(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	fl := cmd.Flags()
	fl.StringVar(&cfg.Model, "model", tidemill.Logistic, strings.Join(bench.ClicksModels(), " or "))
	fl.Int64Var(&cfg.Rows, "rows", 100_000, "rows that the model is trained on")
	fl.IntSliceVar(&cfg.Batches, "batch", []int{1, 16, 256}, "rows per request")
	fl.IntVar(&cfg.Clients, "clients", 0, "concurrent clients (default twice the number of cores)")
	fl.DurationVar(&cfg.Least, "least", 2*time.Second, "minimum duration of each measurement")
	return cmd
}

func newBenchSwapCommand(a *app) *cobra.Command {
	var (
		f    benchrun.SuiteOptions
		cfg  bench.SwapConfig
		size string
	)
	cmd := &cobra.Command{
		Use:   "swap",
		Short: "Measure request latency while serving switches to a new version",
		Long: `Repeatedly train and publish a model while clients send requests at a steady rate. The latency of
requests near a version swap is compared with that of the other requests. A failed request ends the
run.

The second part swaps in untrained versions of --size while clients load the server to half its
capacity. It runs for --lasts with swaps and equally long without, in five turns, and compares the
99.9th percentiles of latency (p999_ratio). Every response is checked against the expected output of
its version.` + suiteOutput,
		Example: `  tidemill bench swap
  tidemill bench swap --lasts 1m --every 500ms --asked 1000`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Seed, cfg.Events = dir, f.Seed, a.printBenchEvent
				if size != "0" {
					var err error
					if cfg.Size, err = parse.Bytes(size); err != nil {
						return nil, err
					}
				}
				return bench.Swap(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	_ = cmd.Flags().MarkHidden("runs")
	fl := cmd.Flags()
	fl.DurationVar(&cfg.Lasts, "lasts", 15*time.Second, "how long clients send requests")
	fl.DurationVar(&cfg.Every, "every", time.Second, "time between two versions")
	fl.IntVar(&cfg.Rate, "rate", 5000, "rows appended and trained per second")
	fl.IntVar(&cfg.Asked, "asked", 200, "requests per second")
	fl.DurationVar(&cfg.Near, "near", 100*time.Millisecond, "maximum time between a request and a swap for the request to count as near it")
	fl.StringVar(&size, "size", "100MB", "size of the versions in the second part; 0 skips that part")
	return cmd
}

func newBenchOverloadCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg bench.OverloadConfig
	)
	cmd := &cobra.Command{
		Use:   "overload",
		Short: "Measure how a server behaves under overload",
		Long: `Find the number of clients that saturates a server, then run a multiple of that number, with
deadlines on their requests. The output compares the rate of responses within the deadline with the
server's capacity, and shows how quickly the other requests are refused. Both a light and a heavy
model are tested.` + suiteOutput,
		Example: `  tidemill bench overload
  tidemill bench overload --times 10,100 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Seed, cfg.Events = dir, f.Seed, a.printBenchEvent
				return bench.Overload(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	_ = cmd.Flags().MarkHidden("runs")
	fl := cmd.Flags()
	fl.DurationVar(&cfg.Lasts, "lasts", 5*time.Second, "duration of each measurement")
	fl.IntSliceVar(&cfg.Times, "times", []int{3, 30}, "overload factors: multiples of the number of clients that saturates the server")
	return cmd
}

func newBenchFreshnessCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg bench.FreshnessConfig
	)
	cmd := &cobra.Command{
		Use:   "freshness",
		Short: "Measure the delay from event to served model, and its effect on quality under drift",
		Long: `The first part runs in real time. For every event it measures the delay from its append until the
serving version has been trained on it.

The second part prints a table of served quality on a drifting click stream: by publishing interval,
with immediate or delayed labels, and with and without kills. This part uses simulated time, in
which --stream-rate rows count as one second.` + suiteOutput,
		Example: `  tidemill bench freshness
  tidemill bench freshness --interval 1s,30s,5m --label-delay 0s,10m --html freshness.html`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runBenchmark(&f, func(dir string) (_ *report.Report, err error) {
				if cfg.Binary, err = benchrun.Executable(); err != nil {
					return nil, err
				}
				if cfg.Kills == 0 {
					cfg.Binary = ""
				}
				cfg.Dir, cfg.Seed, cfg.Events = dir, f.Seed, a.printBenchEvent
				return bench.Freshness(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	_ = cmd.Flags().MarkHidden("runs")
	fl := cmd.Flags()
	fl.Float64Var(&cfg.Drift, "drift", 0.9, "share of the feature effects that drift, above 0 and at most 1")
	fl.Int64Var(&cfg.Period, "period", 1_000_000, "rows per full cycle of the drift")
	fl.DurationVar(&cfg.Lasts, "lasts", 20*time.Second, "first part: duration")
	fl.IntVar(&cfg.Rate, "rate", 5000, "first part: rows appended per second")
	fl.IntVar(&cfg.Partitions, "partitions", 1, "first part: partitions of the topic")
	fl.Int64Var(&cfg.Rows, "rows", 1_200_000, "second part: rows in the stream; the first fifth is trained on but not scored")
	fl.Int64Var(&cfg.StreamRate, "stream-rate", 1000, "second part: rows per simulated second")
	fl.DurationSliceVar(&cfg.Intervals, "interval", []time.Duration{time.Second, 10 * time.Second, time.Minute, 10 * time.Minute}, "intervals between versions, ascending, each a multiple of the first")
	fl.DurationSliceVar(&cfg.LabelDelays, "label-delay", []time.Duration{0, time.Minute}, "delays between an event and its label")
	fl.IntVar(&cfg.Kills, "kills", 4, "number of kills of the training process; 0 for none")
	fl.DurationVar(&cfg.KillEvery, "kill-every", time.Minute, "second part: simulated time between kills")
	return cmd
}
