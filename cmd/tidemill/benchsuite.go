package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	generators "github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/kernel"
	"github.com/tidemill/tidemill/internal/patherr"
	"github.com/tidemill/tidemill/internal/source/file/parquet"
)

// suiteFlags are those that every benchmark of the suite has.
type suiteFlags struct {
	dir  string
	html string
	runs int
	seed uint64
}

func (f *suiteFlags) add(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringVar(&f.dir, "dir", "", "directory on the disk to measure; files written there are removed afterwards (default the temporary directory)")
	fl.StringVar(&f.html, "html", "", "write a self-contained HTML report with plots to this file")
	fl.IntVar(&f.runs, "runs", 3, "repetitions of each measurement")
	fl.Uint64Var(&f.seed, "seed", 1, "seed for rows and ids")
	_ = cmd.MarkFlagDirname("dir")
	_ = cmd.MarkFlagFilename("html", "html")
}

// suite runs one benchmark in a directory of its own and prints what it found: Go benchmark lines,
// or a line of JSON.
func (a *app) suite(f *suiteFlags, run func(dir string) (*report.Report, error)) error {
	return a.suites(f, func(dir string, done func(*report.Report) error) error {
		r, err := run(dir)
		if err != nil {
			return err
		}
		return done(r)
	})
}

// suites is suite for several benchmarks, each of which is handed to done.
func (a *app) suites(f *suiteFlags, run func(dir string, done func(*report.Report) error) error) (err error) {
	if f.runs < 1 {
		return tidemill.Invalid("--runs %d", "give at least 1", f.runs)
	}
	var page *os.File
	if f.html != "" {
		// Before minutes are spent.
		if page, err = os.Create(f.html); err != nil {
			return tidemill.Invalid("--html: the file %q cannot be written: %v", "check the folder and its rights", filepath.Base(f.html), patherr.Cause(err))
		}
		defer page.Close()
	}
	if f.dir != "" {
		if err := os.MkdirAll(f.dir, 0o755); err != nil {
			return tidemill.Invalid("--dir: %v", "give a directory that can be written", patherr.Cause(err))
		}
	}
	dir, err := os.MkdirTemp(f.dir, "tidemill-bench-")
	if err != nil {
		return fmt.Errorf("no temporary directory can be made; free space or give --dir: %w", patherr.Cause(err))
	}
	defer func() {
		if rerr := os.RemoveAll(dir); rerr != nil && err == nil {
			err = fmt.Errorf("the directory of the run is left behind: %w", patherr.Cause(rerr))
		}
	}()
	var all []*report.Report
	err = run(dir, func(r *report.Report) error {
		all = append(all, r)
		if a.json {
			return a.line(r)
		}
		if err := report.GoLines(a.out, r); err != nil {
			return err
		}
		for _, n := range r.Notes {
			if _, err := fmt.Fprintf(a.out, "# %s\n", n); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if page != nil {
		if err := report.HTML(page, all...); err != nil {
			return fmt.Errorf("the report: %w", patherr.Cause(err))
		}
		return page.Close()
	}
	return nil
}

// event prints what happens in a run.
func (a *app) event(e bench.Event) { a.say("%7.2f s  %s", e.At.Seconds(), e.Text) }

const suiteOutput = `

The output is Go benchmark lines, which benchstat reads. With --json it is one object; --html writes
a page with plots.`

func newBenchStream(a *app) *cobra.Command {
	var (
		f         suiteFlags
		cfg       bench.StreamConfig
		data, gen string
		drift     float64
	)
	cmd := &cobra.Command{
		Use:   "stream",
		Short: "Measure the throughput of the embedded stream and of reading files",
		Long: `Append rows to the durable embedded stream, read them back into Arrow batches, read them from CSV
and Arrow files, and convert them to model inputs. Each append is flushed to disk. The cases
op=http post JSON lines and CSV from two clients, in requests of 1,000 rows with idempotency keys.` + suiteOutput,
		Example: `  tidemill bench stream
  tidemill bench stream --data events.parquet --batch 1,512,2048
  tidemill bench stream --generator ratings --rows 1000000 --json`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Source, err = generators.Find(gen, f.seed, drift); err != nil {
				return err
			}
			if data != "" {
				if cmd.Flags().Changed("generator") {
					return tidemill.Invalid("--data and --generator at once", "give one or the other")
				}
				opened, err := generators.OpenFile(data, cfg.Rows, parquet.Open)
				if err != nil {
					return err
				}
				defer opened.Close()
				cfg.Source = opened
			}
			return a.suite(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Runs, cfg.Events = dir, f.runs, a.event
				return bench.Stream(cmd.Context(), cfg)
			})
		},
	}
	f.add(cmd)
	fl := cmd.Flags()
	fl.Int64Var(&cfg.Rows, "rows", 200_000, "rows to append and read")
	fl.IntSliceVar(&cfg.Batches, "batch", []int{512, 2048}, "rows per append and per read")
	fl.StringVar(&gen, "generator", "clicks", "generator of the rows: "+strings.Join(generators.Names(), ", "))
	fl.Float64Var(&drift, "drift", 0, "share of the click generator's feature effects that drift over time, 0 to 1")
	fl.StringVar(&data, "data", "", "read rows from this file instead: CSV, TSV, JSONL, libsvm, VW, Arrow or Parquet")
	_ = cmd.MarkFlagFilename("data")
	return cmd
}

func newBenchPS(a *app) *cobra.Command {
	var (
		f   suiteFlags
		cfg bench.ParamsConfig
	)
	cmd := &cobra.Command{
		Use:   "ps",
		Short: "Measure the pull and push throughput of a parameter server",
		Long: `Workers repeatedly pull the rows for a batch of ids and push a gradient for each, on a full table
with Adagrad. The benchmark runs in one process and over gRPC on loopback, for each row length and
id skew. It also reports the memory per row.` + suiteOutput,
		Example: `  tidemill bench ps
  tidemill bench ps --rows 20000000 --dim 16 --skew 1.05 --transport inproc`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.suite(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Runs, cfg.Seed, cfg.Events = dir, f.runs, f.seed, a.event
				return bench.Params(cmd.Context(), cfg)
			})
		},
	}
	f.add(cmd)
	fl := cmd.Flags()
	fl.Int64Var(&cfg.Rows, "rows", 2_000_000, "rows in the table")
	fl.IntSliceVar(&cfg.Dims, "dim", []int{1, 16}, "floats per row")
	fl.Float64SliceVar(&cfg.Skews, "skew", []float64{0, 1.05}, "Zipf exponents of the id distribution; 0 is uniform")
	fl.StringSliceVar(&cfg.Transports, "transport", []string{"inproc", "grpc"}, "transports to measure")
	fl.IntVar(&cfg.Batch, "batch", 8192, "distinct ids per request")
	fl.IntVar(&cfg.Workers, "workers", 0, "concurrent workers (default one per core)")
	fl.DurationVar(&cfg.Least, "least", time.Second, "minimum duration of each measurement")
	return cmd
}

func newBenchKernel(a *app) *cobra.Command {
	var (
		f      suiteFlags
		cfg    bench.KernelsConfig
		levels []string
		venv   string
		device string
		gpu    bench.GPUConfig
	)
	cmd := &cobra.Command{
		Use:   "kernel",
		Short: "Measure the GFLOP/s of matrix products and compare them with OpenBLAS",
		Long: `Multiply float32 matrices of the shapes that models use, on one core, with each instruction set that
this machine supports. Given a Python with numpy or scipy, their OpenBLAS is measured too,
restricted to the same instruction set.

With --device cuda, whole batches are computed on the GPU instead. The output is rows/s including
all copies, and the time of the copies and the kernels separately.` + suiteOutput,
		Example: `  tidemill bench kernel
  tidemill bench kernel --python python3 --runs 5
  tidemill bench kernel --venv ~/.cache/tidemill/peers`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if device != "" && device != tidemill.DeviceCPU {
				if gpu.Device = device; gpu.Batch < 1 || gpu.Steppers < 1 {
					return tidemill.Invalid("--batch and --steppers are at least 1", "leave them out for their defaults")
				}
				return a.suite(&f, func(string) (*report.Report, error) {
					gpu.Runs, gpu.Least = f.runs, cfg.Least
					return bench.GPU(cmd.Context(), gpu)
				})
			}
			var offered []string
			for _, l := range kernel.Levels() {
				offered = append(offered, l.String())
			}
			for _, name := range levels {
				l, ok := kernel.ParseLevel(name)
				if !ok || l > kernel.Best() {
					return tidemill.Invalid("--level %q", "this machine has "+strings.Join(offered, ", "), name)
				}
				cfg.Levels = append(cfg.Levels, l)
			}
			if venv != "" {
				cfg.Python = filepath.Join(venv, "bin", "python")
				if _, err := os.Stat(cfg.Python); err != nil {
					return tidemill.Invalid("--venv: there is no Python environment in %q", "make it with `tidemill bench peers --venv DIR`", filepath.Base(venv))
				}
			}
			return a.suite(&f, func(string) (*report.Report, error) {
				cfg.Runs, cfg.Events = f.runs, a.event
				return bench.Kernels(cmd.Context(), cfg)
			})
		},
	}
	f.add(cmd)
	fl := cmd.Flags()
	fl.StringSliceVar(&levels, "level", nil, "instruction sets to measure (default all that this machine supports)")
	fl.StringVar(&device, "device", "", "cpu (default), or cuda or cuda:N for batches on a GPU")
	fl.IntVar(&gpu.Batch, "batch", 8192, "with --device cuda: rows per batch")
	fl.IntVar(&gpu.Steppers, "steppers", 3, "with --device cuda: concurrent batches")
	fl.DurationVar(&cfg.Least, "least", 100*time.Millisecond, "minimum duration of each measurement")
	fl.StringVar(&cfg.Python, "python", "", "a Python that has numpy or scipy, for OpenBLAS")
	fl.StringVar(&venv, "venv", "", "Python environment created by tidemill bench peers, for OpenBLAS")
	_ = cmd.MarkFlagDirname("venv")
	return cmd
}

func newBenchSnapshot(a *app) *cobra.Command {
	var (
		f   suiteFlags
		cfg bench.SnapshotsConfig
	)
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Measure full and incremental snapshots during training",
		Long: `Write full and incremental snapshots of a parameter server during training, and report their
duration, the training stall and the peak heap size. For comparison with each full snapshot, the
same number of bytes is written to one file and flushed, as dd does.` + suiteOutput,
		Example: `  tidemill bench snapshot
  tidemill bench snapshot --rows 10000000 --dir /mnt/data`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.suite(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Runs, cfg.Seed, cfg.Events = dir, f.runs, f.seed, a.event
				return bench.Snapshots(cmd.Context(), cfg)
			})
		},
	}
	f.add(cmd)
	fl := cmd.Flags()
	fl.Int64Var(&cfg.Rows, "rows", 1_000_000, "rows of 16 floats with Adagrad's state")
	fl.Float64Var(&cfg.Touched, "touched", 0.01, "share of the rows that change before an incremental snapshot")
	return cmd
}

func newBenchServe(a *app) *cobra.Command {
	var (
		f   suiteFlags
		cfg bench.ServeConfig
	)
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Measure prediction throughput and latency by protocol and request size",
		Long: `Train a click model, serve it, and send it requests over gRPC and HTTP. Each client waits for a
response before it sends the next request. Clients and server share the machine.` + suiteOutput,
		Example: `  tidemill bench serve
  tidemill bench serve --model deepfm --batch 1,64 --clients 8`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.suite(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Runs, cfg.Seed, cfg.Events = dir, f.runs, f.seed, a.event
				return bench.Serve(cmd.Context(), cfg)
			})
		},
	}
	f.add(cmd)
	fl := cmd.Flags()
	fl.StringVar(&cfg.Model, "model", tidemill.Logistic, strings.Join(bench.ClicksModels(), " or "))
	fl.Int64Var(&cfg.Rows, "rows", 100_000, "rows that the model is trained on")
	fl.IntSliceVar(&cfg.Batches, "batch", []int{1, 16, 256}, "rows per request")
	fl.IntVar(&cfg.Clients, "clients", 0, "concurrent clients (default twice the number of cores)")
	fl.DurationVar(&cfg.Least, "least", 2*time.Second, "minimum duration of each measurement")
	return cmd
}

func newBenchSwap(a *app) *cobra.Command {
	var (
		f    suiteFlags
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
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.suite(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Seed, cfg.Events = dir, f.seed, a.event
				if size != "0" {
					var err error
					if cfg.Size, err = parseBytes(size); err != nil {
						return nil, err
					}
				}
				return bench.Swap(cmd.Context(), cfg)
			})
		},
	}
	f.add(cmd)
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

func newBenchOverload(a *app) *cobra.Command {
	var (
		f   suiteFlags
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
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.suite(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Seed, cfg.Events = dir, f.seed, a.event
				return bench.Overload(cmd.Context(), cfg)
			})
		},
	}
	f.add(cmd)
	_ = cmd.Flags().MarkHidden("runs")
	fl := cmd.Flags()
	fl.DurationVar(&cfg.Lasts, "lasts", 5*time.Second, "duration of each measurement")
	fl.IntSliceVar(&cfg.Times, "times", []int{3, 30}, "overload factors: multiples of the number of clients that saturates the server")
	return cmd
}

func newBenchFreshness(a *app) *cobra.Command {
	var (
		f   suiteFlags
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
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.suite(&f, func(dir string) (_ *report.Report, err error) {
				if cfg.Binary, err = self(); err != nil {
					return nil, err
				}
				if cfg.Kills == 0 {
					cfg.Binary = ""
				}
				cfg.Dir, cfg.Seed, cfg.Events = dir, f.seed, a.event
				return bench.Freshness(cmd.Context(), cfg)
			})
		},
	}
	f.add(cmd)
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

func newBenchScale(a *app) *cobra.Command {
	var (
		f   suiteFlags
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
				if cfg.Binary, err = self(); err != nil {
					return nil, err
				}
				cfg.Dir, cfg.Runs, cfg.Seed, cfg.Events = dir, f.runs, f.seed, a.event
				return bench.Scale(cmd.Context(), cfg)
			})
		},
	}
	f.add(cmd)
	fl := cmd.Flags()
	fl.StringVar(&cfg.Model, "model", tidemill.DeepFM, strings.Join(bench.ClicksModels(), " or "))
	fl.IntSliceVar(&cfg.Hidden, "hidden", []int{1024, 512}, "widths of deepfm's layers")
	fl.IntVar(&cfg.Batch, "batch", 8192, "rows per batch")
	fl.Int64Var(&cfg.Rows, "rows", 200_000, "rows of the stream")
	fl.IntVar(&cfg.Staleness, "staleness", 0, "value of train.staleness")
	fl.IntSliceVar(&cfg.Workers, "workers", []int{1, 2, 4}, "numbers of workers, each with as many parameter servers")
	return cmd
}

func newBenchAll(a *app) *cobra.Command {
	var (
		f     suiteFlags
		quick bool
		only  []string
	)
	cmd := &cobra.Command{
		Use:   "all",
		Short: "Run the whole suite",
		Long: `Run every benchmark of the suite that needs no Python, one after the other. --quick uses tiny sizes
and ends within a minute; it only checks that the benchmarks work.` + suiteOutput,
		Example: `  tidemill bench all --html bench.html > new.txt
  benchstat old.txt new.txt
  tidemill bench all --quick --json`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.suites(&f, func(dir string, done func(*report.Report) error) error {
				binary, err := self()
				if err != nil {
					return err
				}
				runs := 0
				if cmd.Flags().Changed("runs") {
					runs = f.runs
				}
				return bench.All(cmd.Context(), bench.AllConfig{Dir: dir, Binary: binary, Seed: f.seed, Runs: runs, Quick: quick, Only: only, Events: a.event, Done: done})
			})
		},
	}
	f.add(cmd)
	fl := cmd.Flags()
	fl.BoolVar(&quick, "quick", false, "use tiny sizes, to check within a minute that the benchmarks work")
	fl.StringSliceVar(&only, "only", nil, "run only these benchmarks: "+strings.Join(bench.SuiteNames(), ", "))
	return cmd
}
