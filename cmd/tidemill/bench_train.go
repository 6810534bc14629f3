package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

func newBenchTrainCommand(a *app) *cobra.Command {
	var (
		cfg             bench.TrainConfig
		job             bench.ClicksJobConfig
		dir, file       string
		profile, memory string
		runs, limit     int
	)
	cmd := &cobra.Command{
		Use:   "train",
		Short: "Train over a stream of clicks in one process and measure speed, quality and memory",
		Long: `Fill a stream once with generated clicks in the shape of the Criteo data set, then train a job on it
in one process with all roles. The whole path is measured: durable stream, transforms and parameter
server, with exactly-once training and a snapshot every 10 s.

The output has the rows per second from submission to end, the CPU time, the peak memory, and the
AUC on the last tenth of the rows, each predicted before training on it.`,
		Example: `  tidemill bench train
  tidemill bench train --optimizer ftrl --dir bench-data --runs 5 --json
  tidemill bench train --model deepfm --batch 2048 --cpu-profile deepfm.prof
  tidemill bench train --model deepfm --partitions 8 --round 4096
  tidemill bench train --model deepfm --remember 5,4,5`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if runs < 1 || cfg.Rows < 1 || cfg.Partitions < 1 || cfg.Slots < 1 || job.Batch < 0 {
				return tidemill.Invalid("--rows, --runs, --partitions, --slots and --batch must be at least 1", "leave them out for their defaults")
			}
			if file != "" {
				err = benchrun.ReadJob(&cfg, file)
			} else {
				cfg.Job, err = bench.ClicksJob(job)
			}
			if err != nil {
				return err
			}
			cfg.Dir = dir
			if dir == "" {
				if cfg.Dir, err = benchrun.Dir("", "train"); err != nil {
					return err
				}
				defer os.RemoveAll(cfg.Dir)
			}
			if profile != "" || memory != "" {
				if runs > 1 {
					return tidemill.Invalid("cannot profile %d runs", "profile one run", runs)
				}
				for name, w := range map[string]*io.Writer{profile: &cfg.Profile, memory: &cfg.Memory} {
					if name == "" {
						continue
					}
					f, err := os.Create(name)
					if err != nil {
						return errtext.WithoutPath(err)
					}
					defer f.Close()
					*w = f
				}
			}
			cfg.Parquet = parquet.Open
			cfg.MemoryLimit = int64(max(0, limit)) << 20
			b := a.console().NewBar()
			cfg.Producing = func(rows int64) {
				b.Show(float64(rows)/float64(cfg.Rows), fmt.Sprintf("%s of %s rows generated", display.Count(rows), display.Count(cfg.Rows)))
			}
			for range runs {
				res, err := bench.Train(cmd.Context(), cfg)
				b.Done()
				if err != nil {
					return err
				}
				if a.json {
					err = a.printJSON(res)
				} else {
					printTrainBenchResult(a.out, res)
				}
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&job.Device, "device", "", "device that computes gradients, as in a job: cpu (default), cuda, cuda:N or auto")
	f.StringVar(&job.Engine, "engine", "", "compute engine: native (default) or tensorflow")
	f.StringVar(&job.Model, "model", tidemill.Logistic, "model type: "+strings.Join(bench.ClicksModels(), " or "))
	f.StringVar(&job.Optimizer, "optimizer", tidemill.Adagrad, "optimizer of the sparse tables: ftrl, adagrad, or default for a job that sets none")
	f.IntSliceVar(&job.Hidden, "hidden", []int{256, 128}, "widths of deepfm's layers")
	f.StringVar(&job.Precision, "precision", tidemill.Float32, "precision of deepfm's layers: float32 or bfloat16")
	f.IntVar(&job.Batch, "batch", 0, "rows per batch (default 1024 for logistic, 512 for deepfm; auto chooses its own)")
	f.IntVar(&job.Lanes, "lanes", 0, "value of train.lanes (default: as for any job)")
	f.IntVar(&job.Round, "round", 0, "rows of every round, which the lanes share (default: rounds begin with one batch and grow)")
	f.IntVar(&job.Staleness, "staleness", 0, "value of train.staleness")
	f.IntVar(&job.Buckets, "buckets", 0, "hash buckets per categorical column (default the full 64 bits)")
	f.IntSliceVar(&job.Remember, "remember", nil, "add windowed aggregates: KEYS,WINDOWS,COLUMNS gives the number of keys, windows per key and columns per window; at most 5,4,5")
	f.StringVar(&file, "job", "", "train the job in this YAML file on the topic instead")
	f.StringVar(&cfg.File, "data", "", "file with the generated rows, as bench peers writes it; each pass first appends it to an empty topic, and that is timed too")
	f.Int64Var(&cfg.Rows, "rows", 1_000_000, "rows of the stream")
	f.Uint64Var(&cfg.Seed, "seed", 1, "seed of the stream")
	f.Float64Var(&cfg.Drift, "drift", 0, "share of the feature effects that drift over time, 0 to 1")
	f.IntVar(&cfg.Partitions, "partitions", 2, "partitions of the topic")
	f.IntVar(&cfg.Slots, "slots", 2, "batches computed at the same time")
	f.DurationVar(&cfg.Snapshot, "snapshot", 0, "time between snapshots (default the job's setting)")
	f.IntVar(&runs, "runs", 1, "number of passes, each a new job")
	f.IntVar(&limit, "memory-limit", 0, "soft memory limit of the Go runtime in MiB (default none)")
	f.StringVar(&dir, "dir", "", "directory in which the stream is kept for later runs (default a temporary one)")
	f.StringVar(&profile, "cpu-profile", "", "write a CPU profile of the training to this file")
	f.StringVar(&memory, "memory-profile", "", "write a profile of allocations to this file")
	_ = cmd.MarkFlagDirname("dir")
	_ = cmd.MarkFlagFilename("data")
	_ = cmd.MarkFlagFilename("job", "yaml", "yml")
	return cmd
}

func printTrainBenchResult(w io.Writer, r *bench.TrainResult) {
	what := r.Architecture
	if r.Optimizer != "" {
		what += " by " + r.Optimizer
	}
	fmt.Fprintf(w, "%s, batches of %d, staleness %d, %d partitions, %d slots, %s\n", what, r.Batch, r.Staleness, r.Partitions, r.Slots, r.Profile)
	if r.Gradients != "" {
		fmt.Fprintf(w, "  computed %s\n", r.Gradients)
	}
	if r.DeviceFailures > 0 {
		fmt.Fprintf(w, "  FAILED   on the GPU: %d batches, which were computed elsewhere\n", r.DeviceFailures)
	}
	fmt.Fprintf(w, "  speed    %s rows/s: %s rows in %.2f s\n", display.Count(int64(r.RowsPerSecond)), display.Count(r.Rows), r.Seconds)
	if r.LoadSeconds > 0 {
		fmt.Fprintf(w, "  file     %.2f s of that time to read and append it\n", r.LoadSeconds)
	}
	fmt.Fprintf(w, "  CPU      %.2f s per million rows, %.1f %% of it collecting garbage\n", r.CPUSecondsPerMil, 100*r.GCCPUShare)
	fmt.Fprintf(w, "  quality  AUC %.4f over the last tenth (best possible %.4f), loss %.4f\n", r.AUC, r.BestAUC, r.Loss)
	fmt.Fprintf(w, "  memory   %.0f MB at most, %.0f allocations a batch, %.0f bytes a row\n", float64(r.PeakBytes)/1e6, r.AllocsPerBatch, r.AllocatedPerRow)
	fmt.Fprintf(w, "  state    %d snapshots, digest %s\n", r.Snapshots, r.Digest)
}
