package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/benchrun"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

func newBenchQualityCommand(a *app) *cobra.Command {
	var cfg bench.QualityConfig
	cmd := &cobra.Command{
		Use:   "quality [FILE --label COLUMN]",
		Short: "Compare the model quality of Tidemill with online learners and gradient boosting",
		Long: `Train on tables, given only the name of the label column, and compare the losses with those of other
learners on the same rows. --protocols chooses among these comparisons.

  online   tidemill learn, Vowpal Wabbit (the best of three configurations) and River make one pass,
           and predict each row before training on it.
  holdout  tidemill learn and gradient boosting train on the first 70 % of the rows and predict the
           rest. Boosting is the best of HistGradientBoosting, LightGBM and CatBoost on validation rows.
  stream   After 2,000 rows, each chunk of rows is predicted and then appended to an endless job. The
           peers are the last label, River, and LightGBM retrained every 1,000 rows.
  forecast A job with only a label and a delay is backtested on seven sets of series. The peers are
           statsforecast, LightGBM with lags, and a moving average. This comparison runs alone, and
           prints each RMSE, and a scaled error in which each series counts equally.
  anomalies
           learn --anomalies, IsolationForest and River's HalfSpaceTrees rank the rows of five tables
           and six generated logs without their labels. On the logs, a count per key in ten minutes is
           a peer too. This comparison runs alone, and prints AUC / average precision. For each kind
           of attack it also prints the attacks that have an alert, and the alerts on ordinary rows.
           With --data FOLDER it measures the labelled logs and metrics that FOLDER/sets.json lists
           instead, by incidents, beside a count per key or a z-score. That needs no Python.
  recommend
           A job that recommends and eight peers predict the last 30 % of each log in --data FOLDER:
           MovieLens, and any csv file with the columns ts (Unix seconds), user and item. This
           comparison runs alone, and prints the hit rate and NDCG of the top ten items.
  keras    Three Keras models make one pass over MovieLens in --data FOLDER: as jobs without settings
           on two workers and a parameter server, and in Keras with Adam. This comparison runs alone,
           and prints the mean AUC of --seeds runs. It needs the engine tensorflow, and a --python
           that has the package tidemill with its extra keras.
  torch    The same for two PyTorch models, with the extra torch.
  payments learn --delay 7d and LightGBM on features by hand predict the card payments in
           FOLDER/handbook.parquet. This comparison runs alone, also by default if --data FOLDER has
           that file, and prints the average precision and the log loss at the label delay.

Losses are means: log loss, or half the squared error. With --json the output is a list of objects.
The table of the first two protocols has these columns.

  LOSS      loss of the model in training
  BASELINE  loss of the best constant prediction
  SERVED    loss that clients would have seen; the baseline answers until a version serves
  NEWEST    the same if every version had served as soon as it was created
  BEHIND    median number of rows between a row and the first version trained on it
  LATER     loss on the last 30 % of the rows, of the version serving after the first 70 %
  BOOSTING  the same for gradient boosting

The stream protocol has a table of its own. STALE is the share of the rows that were answered by the
baseline, or by a model that lacked earlier chunks.

By default the online protocol trains at full speed, so versions lag by more rows than they would in
production. With --rate N a node receives N rows per second, and a prediction is requested for each
row first.

Without FILE, the benchmark uses data sets from public packages and some generated ones. --data
FOLDER adds elec2.csv, nsl-kdd-train20.csv and ml-100k-events.csv from that folder. --sets takes
names of tables and of four groups. "tuned" is the 38 tables that the defaults were tuned on.
"further" is ten of those with texts or dates, and "timed" ten in time order. "untuned" is ten other
tables in time order. pip uses its configured package index.`,
		Example: `  tidemill bench quality clicks.csv --label clicked
  tidemill bench quality --data data --json
  tidemill bench quality --data data --seeds 3
  tidemill bench quality clicks.csv --label clicked --rate 1000
  tidemill bench quality --sets segment,phishing
  tidemill bench quality --sets untuned --protocols holdout,stream --cache peers`,
		Args: argCountValidator(0, 1, "FILE"),
		RunE: func(cmd *cobra.Command, given []string) (err error) {
			if (len(given) > 0) != (cfg.Label != "") {
				return tidemill.Invalid("FILE and --label must be given together", "give FILE --label COLUMN, or neither")
			}
			if len(given) > 0 {
				if err := input.Check(given); err != nil {
					return err
				}
				if cfg.File, err = filepath.Abs(given[0]); err != nil {
					return err
				}
			}
			if cfg.Rate < 0 {
				return tidemill.Invalid("--rate must not be negative", "leave it out to train at full speed")
			}
			if cfg.Binary == "" {
				if cfg.Binary, err = benchrun.Executable(); err != nil {
					return err
				}
			} else if cfg.Rate > 0 {
				return tidemill.Invalid("--rate replays the rows in this process, so it cannot measure --binary", "run the other program's own bench quality")
			} else if _, err := exec.LookPath(cfg.Binary); err != nil {
				return tidemill.Invalid("--binary %s cannot be run", "give the path of a tidemill program", cfg.Binary)
			}
			if cfg.Venv, err = benchrun.PeersVenvDir(cfg.Venv); err != nil {
				return err
			}
			if cfg.Dir, err = os.MkdirTemp("", "tidemill-quality"); err != nil {
				return errtext.WithoutPath(err)
			}
			defer os.RemoveAll(cfg.Dir)
			cfg.Read.Parquet = parquet.Open
			cfg.Say = func(s string) { a.notef("%s", s) }
			if slices.Equal(cfg.Protocols, []string{"forecast"}) {
				return a.benchForecasts(cmd.Context(), cfg)
			}
			if slices.Equal(cfg.Protocols, []string{"anomalies"}) {
				return a.benchAnomalies(cmd.Context(), cfg)
			}
			if slices.Equal(cfg.Protocols, []string{"recommend"}) {
				return a.benchRecommendations(cmd.Context(), cfg)
			}
			if slices.Equal(cfg.Protocols, []string{"keras"}) {
				return a.benchKerasModels(cmd.Context(), cfg)
			}
			if slices.Equal(cfg.Protocols, []string{"torch"}) {
				return a.benchTorchModels(cmd.Context(), cfg)
			}
			onlyFolder := !cmd.Flags().Changed("protocols") && cfg.File == "" && len(cfg.Sets) == 0
			if slices.Equal(cfg.Protocols, []string{"payments"}) || (onlyFolder && cfg.HasPayments()) {
				return a.benchPayments(cmd.Context(), cfg)
			}
			results, err := bench.Quality(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			return a.printResult(results, func(w io.Writer) {
				streams := slices.Contains(cfg.Protocols, "stream")
				if !streams || len(cfg.Protocols) > 1 {
					printQualityTable(w, results)
					if streams {
						fmt.Fprintln(w)
					}
				}
				if streams {
					printOnlineQualityTable(w, results)
				}
			})
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&cfg.Label, "label", "", "column of FILE to predict")
	fl.StringSliceVar(&cfg.Sets, "sets", nil, "data sets to train on (default: all)")
	fl.StringVar(&cfg.Data, "data", "", "folder with data sets that no package provides")
	fl.Uint64Var(&cfg.Seed, "seed", 1, "seed for the row order of the data sets, and for shuffling a table that is sorted by its label")
	fl.IntVar(&cfg.Seeds, "seeds", 1, "runs per data set, with consecutive seeds from --seed; prints the median and the worst served loss")
	fl.IntVar(&cfg.Rate, "rate", 0, "rows per second to replay to a serving node (default 0: train at full speed)")
	fl.StringVar(&cfg.Venv, "venv", "", "Python environment for the peers, kept between runs (default tidemill/peers in the user's cache directory)")
	fl.StringVar(&cfg.Python, "python", "", "Python interpreter that creates the environment (default the first found of 3.11 to 3.13)")
	fl.StringSliceVar(&cfg.Protocols, "protocols", []string{"online", "holdout"}, "comparisons to run: online, holdout, stream, forecast, anomalies, recommend, keras, torch, payments")
	fl.IntVar(&cfg.Chunk, "chunk", 50, "stream: rows that are predicted before their labels are appended")
	fl.IntVar(&cfg.StreamRows, "stream-rows", 10_000, "stream: rows of a table to use, including the first 2,000")
	fl.StringVar(&cfg.Cache, "cache", "", "folder that keeps the peers' results, so that a later run measures only Tidemill")
	fl.StringVar(&cfg.Binary, "binary", "", "tidemill program to measure (default this one)")
	_ = cmd.MarkFlagDirname("cache")
	_ = cmd.MarkFlagDirname("venv")
	_ = cmd.MarkFlagDirname("data")
	return cmd
}
