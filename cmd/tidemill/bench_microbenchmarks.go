package main

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	generators "github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
)

func newBenchStreamCommand(a *app) *cobra.Command {
	var (
		f         benchrun.SuiteOptions
		cfg       bench.StreamConfig
		data, gen string
		drift     float64
	)
	cmd := &cobra.Command{
		Use:   "stream",
		Short: "Measure the throughput of the embedded stream and of reading files",
		Long: `Append rows to the durable embedded stream, read them back into Arrow batches, read them from CSV
and Arrow files, and convert them to model inputs. Each append is flushed to disk. The cases
op=http post JSON lines and CSV from two clients, in requests of 1,000 rows with idempotency keys.
The cases op=events post up to 20,000 rows, each in a request of its own.` + suiteOutput,
		Example: `  tidemill bench stream
  tidemill bench stream --data events.parquet --batch 1,512,2048
  tidemill bench stream --generator ratings --rows 1000000 --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Source, err = generators.Find(gen, f.Seed, drift); err != nil {
				return err
			}
			if data != "" {
				if cmd.Flags().Changed("generator") {
					return tidemill.Invalid("--data and --generator cannot be combined", "give one or the other")
				}
				opened, err := generators.OpenFile(data, cfg.Rows, parquet.Open)
				if err != nil {
					return err
				}
				defer opened.Close()
				cfg.Source = opened
			}
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Runs, cfg.Events = dir, f.Runs, a.printBenchEvent
				return bench.Stream(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	fl := cmd.Flags()
	fl.Int64Var(&cfg.Rows, "rows", 200_000, "rows to append and read")
	fl.IntSliceVar(&cfg.Batches, "batch", []int{512, 2048}, "rows per append and per read")
	fl.StringVar(&gen, "generator", "clicks", "generator of the rows: "+strings.Join(generators.Names(), ", "))
	fl.Float64Var(&drift, "drift", 0, "share of the click generator's feature effects that drift over time, 0 to 1")
	fl.StringVar(&data, "data", "", "read rows from this file instead: CSV, TSV, JSONL, libsvm, VW, Arrow or Parquet")
	_ = cmd.MarkFlagFilename("data")
	return cmd
}

func newBenchPSCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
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
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Runs, cfg.Seed, cfg.Events = dir, f.Runs, f.Seed, a.printBenchEvent
				return bench.Params(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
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

func newBenchKernelCommand(a *app) *cobra.Command {
	var (
		f      benchrun.SuiteOptions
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
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if device != "" && device != tidemill.DeviceCPU {
				gpu.Device = device
				if gpu.Batch < 1 || gpu.Steppers < 1 {
					return tidemill.Invalid("--batch and --steppers must be at least 1", "leave them out for their defaults")
				}
				return a.runBenchmark(&f, func(string) (*report.Report, error) {
					gpu.Runs, gpu.Least = f.Runs, cfg.Least
					return bench.GPU(cmd.Context(), gpu)
				})
			}
			var offered []string
			for _, l := range kernel.SupportedLevels() {
				offered = append(offered, l.String())
			}
			for _, name := range levels {
				l, ok := kernel.ParseLevel(name)
				if !ok || l > kernel.Best() {
					return tidemill.Invalid("--level %q is not supported", "this machine has "+strings.Join(offered, ", "), name)
				}
				cfg.Levels = append(cfg.Levels, l)
			}
			if venv != "" {
				cfg.Python = filepath.Join(venv, "bin", "python")
				if _, err := os.Stat(cfg.Python); err != nil {
					return tidemill.Invalid("--venv: there is no Python environment in %q", "make it with `tidemill bench peers --venv DIR`", filepath.Base(venv))
				}
			}
			return a.runBenchmark(&f, func(string) (*report.Report, error) {
				cfg.Runs, cfg.Events = f.Runs, a.printBenchEvent
				return bench.Kernels(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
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

func newBenchSnapshotCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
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
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Runs, cfg.Seed, cfg.Events = dir, f.Runs, f.Seed, a.printBenchEvent
				return bench.Snapshots(cmd.Context(), cfg)
			})
		},
	}
	addBenchSuiteFlags(cmd, &f)
	fl := cmd.Flags()
	fl.Int64Var(&cfg.Rows, "rows", 1_000_000, "rows of 16 floats with Adagrad's state")
	fl.Float64Var(&cfg.Touched, "touched", 0.01, "share of the rows that change before an incremental snapshot")
	return cmd
}
