package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/dev/gatebench"
)

func newBenchGateCommand(a *app) *cobra.Command {
	var (
		cfg  bench.GateConfig
		line bool
		rows int
		data string
	)
	cmd := &cobra.Command{
		Use:   "gate",
		Short: "Measure the gate's errors and the loss that it serves, on simulated streams",
		Long: `Run the gate on streams whose true losses are known. The results are the same on every run.

The first table is for the test of single versions (gate.prove: not_worse). FALSE-PER-1000 is the
number of candidates published out of 1,000 that are worse than the champion by exactly the margin.
MEDIAN-ROWS is the number of rows needed to publish a candidate that is 20 % better.

The other tables are for the default gate. On streams that never change, it should withdraw no
version and let the newest one serve. INVERTED is the number of rows that it needs to notice
inverted labels afterwards. On streams that do change, SERVED is the loss of the answers divided by
that of a constant baseline, as the geometric mean over eight paces of versions. WORST-NATS is the
largest loss against the baseline in any stretch of rows. The next table has jobs with live updates,
label delays, backlogs, a backfill, new classes, a weekend and outages of labels. The last one has
clicks with gate.slices. SWITCHED is the share of the runs in which the rival took over or the line
was rolled back, and UNSLICED is that share without slices. --rows sets the number of runs too.

--line prints only the default gate's results. --json, --streams and --candidates without --line
print only the first table.`,
		Example: `  tidemill bench gate
  tidemill bench gate --line --data data --json`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cfg.Candidates < 1 || rows < 1 || !(cfg.Gate.Alpha > 0 && cfg.Gate.Alpha < 1) {
				return tidemill.Invalid("--candidates and --rows must be above 0, and --alpha between 0 and 1", "leave them out for their defaults")
			}
			changed := cmd.Flags().Changed
			narrowed := changed("streams") || changed("candidates")
			if line && narrowed || !line && (a.json || narrowed) && (changed("rows") || changed("data")) {
				return tidemill.Invalid("--streams and --candidates are for the first table, --rows and --data for the others", "run the command once with --line and once without")
			}
			if !line {
				if err := a.benchNotWorseGate(cmd.Context(), cfg); err != nil || a.json || narrowed {
					return err
				}
			}
			return a.benchLineGate(cmd.Context(), cfg, rows, data)
		},
	}
	f := cmd.Flags()
	f.Uint64Var(&cfg.Seed, "seed", 7, "seed of the simulated losses")
	f.IntVar(&cfg.Candidates, "candidates", 1000, "maximum number of candidates per kind and stream")
	f.StringSliceVar(&cfg.Streams, "streams", nil, "streams of the first table, such as 1%,revenue (default all)")
	f.Float64Var(&cfg.Gate.Alpha, "alpha", 0.01, "error probability, as gate.alpha")
	f.BoolVar(&line, "line", false, "measure only the default gate")
	f.IntVar(&rows, "rows", 10_000_000, "rows of each stream that never changes")
	f.StringVar(&data, "data", "", "folder with ml-100k-events.csv, which adds the stream movies")
	_ = cmd.MarkFlagDirname("data")
	return cmd
}

// benchNotWorseGate measures the gate that tests single versions (gate.prove: not_worse).
func (a *app) benchNotWorseGate(ctx context.Context, cfg bench.GateConfig) error {
	results, err := bench.Gate(ctx, cfg)
	if err != nil {
		return err
	}
	return a.printResult(results, func(w io.Writer) {
		var rows [][]string
		for _, r := range results {
			rows = append(rows, []string{r.Stream, fmt.Sprintf("%.1f", r.FalsePer1000), formatMedianRows(r.MedianRows), display.Count(int64(r.Candidates)), display.Count(int64(r.MaxRows))})
		}
		display.Table(w, "STREAM FALSE-PER-1000 MEDIAN-ROWS CANDIDATES MAX-ROWS", rows)
	})
}

// rowsPerSliceRun converts --rows to the number of runs of each case with slices. The default gives 100.
const rowsPerSliceRun = 100_000

// benchLineGate measures the default gate, which evaluates a job's sequence of versions as a whole.
func (a *app) benchLineGate(ctx context.Context, cfg bench.GateConfig, rows int, data string) (err error) {
	var out struct {
		Steady     []gatebench.SteadyStreamResult `json:"steady"`
		Cases      []gatebench.BacktestResult     `json:"cases"`
		Situations []gatebench.ScenarioResult     `json:"situations"`
		Slices     []gatebench.SliceResult        `json:"slices"`
		Served     float64                        `json:"served"`
		Ungated    float64                        `json:"ungated"`
		WorstNats  float64                        `json:"worst_nats"`
	}
	if data != "" {
		data = filepath.Join(data, "ml-100k-events.csv")
	}
	if out.Cases, err = gatebench.RunBacktests(ctx, cfg.Gate, data, ""); err != nil {
		return err
	}
	if out.Situations, err = gatebench.RunScenarios(ctx, cfg.Gate, ""); err != nil {
		return err
	}
	if out.Steady, err = gatebench.RunSteadyStreams(ctx, cfg.Gate, rows, cfg.Seed); err != nil {
		return err
	}
	if out.Slices, err = gatebench.RunSliceCases(ctx, cfg.Gate, max(1, rows/rowsPerSliceRun), cfg.Seed, ""); err != nil {
		return err
	}
	out.Served, out.Ungated, out.WorstNats = gatebench.SummarizeBacktests(out.Cases)
	return a.printResult(out, func(w io.Writer) {
		var steady, replayed, situations [][]string
		for _, r := range out.Situations {
			situations = append(situations, []string{
				r.Name, fmt.Sprintf("%.4f", r.Served), fmt.Sprintf("%.4f", r.Ungated), fmt.Sprintf("%.0f", r.WorstNats), display.Count(int64(r.Switches)), display.Count(int64(r.Stuck)),
			})
		}
		for _, r := range out.Steady {
			steady = append(steady, []string{
				r.Stream, display.Count(int64(r.Rows)), display.Count(int64(r.Withdrawals)), display.Count(int64(r.Rollbacks)), fmt.Sprintf("%.2f %%", 100*r.Newest),
				display.Count(int64(r.InvertedRows)), fmt.Sprintf("%.0f", r.WorstNats),
			})
		}
		summarize := func(name string, cases []gatebench.BacktestResult) {
			served, ungated, worst := gatebench.SummarizeBacktests(cases)
			replayed = append(replayed, []string{name, display.Count(int64(len(cases))), fmt.Sprintf("%.4f", served), fmt.Sprintf("%.4f", ungated), fmt.Sprintf("%.0f", worst)})
		}
		for cases := range slices.Chunk(out.Cases, gatebench.Paces) {
			summarize(cases[0].Stream, cases)
		}
		summarize("all", out.Cases)
		fmt.Fprintln(w)
		display.Table(w, "STEADY-STREAM ROWS WITHDRAWALS ROLLBACKS NEWEST-SERVES INVERTED WORST-NATS", steady)
		fmt.Fprintln(w)
		display.Table(w, "STREAM CASES SERVED WITHOUT-GATE WORST-NATS", replayed)
		fmt.Fprintln(w)
		display.Table(w, "SITUATION SERVED WITHOUT-GATE WORST-NATS SWITCHES STUCK", situations)
		var sliced [][]string
		for _, r := range out.Slices {
			sliced = append(sliced, []string{
				r.Case, display.Count(int64(r.Runs)), display.Count(int64(r.Rows)), fmt.Sprintf("%.0f %%", 100*r.Switched), fmt.Sprintf("%.0f %%", 100*r.Unsliced), formatMedianRows(r.MedianRows),
			})
		}
		fmt.Fprintln(w)
		display.Table(w, "SLICES RUNS ROWS SWITCHED UNSLICED MEDIAN-ROWS", sliced)
	})
}

// formatMedianRows formats a number of rows that may be nil.
func formatMedianRows(rows *int) string {
	if rows == nil {
		return "–"
	}
	return display.Count(int64(*rows))
}
