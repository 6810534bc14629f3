package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
)

func newBenchPeersCommand(a *app) *cobra.Command {
	var (
		f   benchrun.SuiteOptions
		cfg bench.PeersConfig
	)
	cmd := &cobra.Command{
		Use:   "peers",
		Short: "Compare speed and quality with Vowpal Wabbit, TensorFlow, PyTorch and OpenBLAS on the same rows",
		Long: `Create a Python environment with pinned versions of the other systems (the peers) and write the same
rows for all of them. Tidemill and each peer then run alternately, each run in its own process. A
run is one pass that predicts each row before training on it.

By default, every system goes the whole way from a file to a model that can answer. Tidemill starts a
node, stores the file's rows, trains, tests its versions and serves one. A peer trains while it reads
the file, and saves its weights. With the source "csv", the peer is Vowpal Wabbit, which reads its own
text format. With "parquet", the peers are TensorFlow and PyTorch.

The source "prepared" times only training. It leaves out reading the file, storing its rows, the gate
and serving: Tidemill reads a filled topic, and a peer its cache or hashed arrays in memory.

The model "history" trains a DeepFM with attention over each user's last 20 liked films, and compares it with
the same model in PyTorch and with the same job without the history. It needs --ratings: the MovieLens
file that examples/ratings describes, which cannot be redistributed.

The models "keras" and "torch" train a DCN and a transformer on those ratings, on a node and in their
framework, and count rows per CPU second. They need a program with TensorFlow, and tidemill[keras] or
tidemill[torch] installed for --python.

The output has the speed ratios of the pairs of runs, on the clock and per CPU second, and each side's
quality, memory and CPU time, printed as each comparison ends; with --json it is a list of objects.
A peer that cannot be installed, or fails, is listed with the reason.

pip uses its configured package index. PyTorch is large: about 2.5 GB to download and 5 GB on disk.
Use --only to leave it out.`,
		Example: `  tidemill bench peers
  tidemill bench peers --models logistic --only vw --pairs 9 --json
  tidemill bench peers --models logistic,deepfm --sources parquet
  tidemill bench peers --models history --ratings ml-100k-events.csv
  tidemill bench peers --models deepfm --batch 512,2048,8192 --html peers.html
  tidemill bench peers --models deepfm-tensorflow --batch 2048 # the engine tensorflow against plain TensorFlow`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cfg.Binary, err = benchrun.Executable(); err != nil {
				return err
			}
			if cfg.Venv, err = benchrun.PeersVenvDir(cfg.Venv); err != nil {
				return err
			}
			var results []bench.PeerResult
			var failed error
			table := a.textWriter()
			if a.json {
				table = a.err
			}
			cfg.Compared = func(part []bench.PeerResult) { printPeerComparison(table, part) }
			plain := *a
			plain.json, plain.out = false, io.Discard // suppress the suite's output, because printPeerComparison prints the results
			err = plain.runBenchmark(&f, func(dir string) (*report.Report, error) {
				cfg.Dir, cfg.Seed, cfg.Events, cfg.NewParquet = dir, f.Seed, a.printBenchEvent, parquet.NewWriter
				var r *report.Report
				results, r, failed = bench.Peers(cmd.Context(), cfg)
				if r == nil {
					return nil, failed
				}
				return r, nil
			})
			if err != nil {
				return err
			}
			if failed != nil && a.json {
				// The list of results already contains the failure, so no JSON error object is printed.
				if err := a.printJSON(results); err != nil {
					return err
				}
				a.notef("tidemill: %s", failed)
				return errReported
			}
			if failed != nil || !a.json {
				return failed
			}
			return a.printJSON(results)
		},
	}
	addBenchSuiteFlags(cmd, &f)
	_ = cmd.Flags().MarkHidden("runs")
	fl := cmd.Flags()
	fl.StringSliceVar(&cfg.Models, "models", bench.PeerModels(), "models to compare")
	fl.Int64Var(&cfg.Rows, "rows", bench.DefaultPeerRows, "rows per pass")
	fl.IntVar(&cfg.Pairs, "pairs", bench.DefaultPeerPairs, "pairs of runs per comparison")
	fl.IntSliceVar(&cfg.Batches, "batch", []int{bench.DefaultPeerBatch}, "batch sizes for DeepFM")
	fl.StringVar(&cfg.Ratings, "ratings", "", "CSV file of MovieLens ratings in time order, for the models history, keras and torch")
	fl.BoolVar(&cfg.BFloat16, "bfloat16", false, "also compare DeepFM with Tidemill's layers in bfloat16")
	fl.StringSliceVar(&cfg.Sources, "sources", nil, "where the rows come from: csv, parquet, prepared (default csv,parquet)")
	fl.StringSliceVar(&cfg.Only, "only", bench.PeerNames(), "peers to run")
	addVenvFlags(cmd, &cfg.Venv, &cfg.Python)
	return cmd
}

// addVenvFlags adds the flags that choose the peers' Python environment.
func addVenvFlags(cmd *cobra.Command, venv, python *string) {
	cmd.Flags().StringVar(venv, "venv", "", "Python environment for the peers, kept between runs (default tidemill/peers in the user's cache directory)")
	cmd.Flags().StringVar(python, "python", "", "Python interpreter that creates the environment (default the first found of 3.11 to 3.13)")
	_ = cmd.MarkFlagDirname("venv")
}

// printPeerComparison prints the results of a comparison as text.
func printPeerComparison(w io.Writer, results []bench.PeerResult) {
	last := ""
	for _, r := range results {
		if group, _, _ := strings.Cut(r.Workload, "/op="); group != last {
			last = group
			fmt.Fprintf(w, "\n%s, %s; ratio of Tidemill's to the peer's: median (least to most)\n", group, r.Metric)
			if r.Scope != "" {
				fmt.Fprintf(w, "  timed: %s\n", r.Scope)
			}
		}
		_, op, _ := strings.Cut(r.Workload, "/op=")
		name := strings.TrimSpace(r.PeerName + " " + op)
		if r.RatioMedian == nil {
			fmt.Fprintf(w, "  %-36s NOT MEASURED: %s\n", name, r.Error)
			continue
		}
		fmt.Fprintf(w, "  %-36s %5.2f (%.2f to %.2f, %d pairs)  %s against %s", name, *r.RatioMedian, *r.RatioMin, *r.RatioMax, r.Pairs, formatRate(r.Tidemill), formatRate(r.Peer))
		if r.TidemillQuality != nil && r.PeerQuality != nil {
			fmt.Fprintf(w, "; AUC %.4f against %.4f; %.0f against %.0f MB", *r.TidemillQuality, *r.PeerQuality, *r.TidemillRSS/1e6, *r.PeerRSS/1e6)
		}
		fmt.Fprintln(w)
		if r.CPURatioMedian != nil {
			fmt.Fprintf(w, "  %-36s %5.2f (%.2f to %.2f)  %.2f against %.2f CPU s\n", "  per CPU second", *r.CPURatioMedian, *r.CPURatioMin, *r.CPURatioMax, *r.TidemillCPU, *r.PeerCPU)
		}
		if r.Error != "" {
			fmt.Fprintf(w, "  %-36s then failed: %s\n", "", r.Error)
		}
	}
}

// formatRate formats a rate, or returns a dash if v is nil.
func formatRate(v *float64) string {
	if v == nil {
		return "–"
	}
	if *v < 1000 {
		return fmt.Sprintf("%.1f", *v)
	}
	return display.Count(int64(*v))
}
