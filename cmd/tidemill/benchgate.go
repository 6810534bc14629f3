package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
)

func newBenchGate(a *app) *cobra.Command {
	cfg := bench.GateConfig{}
	cmd := &cobra.Command{
		Use:   "gate",
		Short: "Measure the gate's error rate and time to decision on simulated streams",
		Long: `Run the gate on simulated streams whose true losses are known: balanced and rare labels, weights,
multiple classes, amounts, revenue, persistent errors and bursts of attacks.

Two figures are printed for each stream. FALSE-PER-1000 is the number of candidates published out of
1,000 that are worse than the champion by exactly the margin. MEDIAN-ROWS is the number of rows
needed to publish a candidate that is 20 % better.`,
		Example: `  tidemill bench gate
  tidemill bench gate --seed 99 --json`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cfg.Candidates < 1 || !(cfg.Gate.Alpha > 0 && cfg.Gate.Alpha < 1) {
				return tidemill.Invalid("--candidates is above 0, and --alpha between 0 and 1", "leave them out for their defaults")
			}
			results, err := bench.Gate(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			return a.result(results, func(w io.Writer) {
				var rows [][]string
				for _, r := range results {
					median := "–"
					if r.MedianRows != nil {
						median = count(int64(*r.MedianRows))
					}
					rows = append(rows, []string{r.Stream, fmt.Sprintf("%.1f", r.FalsePer1000), median, count(int64(r.Candidates)), count(int64(r.MaxRows))})
				}
				table(w, "STREAM FALSE-PER-1000 MEDIAN-ROWS CANDIDATES MAX-ROWS", rows)
			})
		},
	}
	cmd.Flags().Uint64Var(&cfg.Seed, "seed", 7, "seed of the streams")
	cmd.Flags().IntVar(&cfg.Candidates, "candidates", 1000, "maximum number of candidates per kind and stream")
	cmd.Flags().StringSliceVar(&cfg.Streams, "streams", nil, "streams to simulate, such as 1%,revenue (default all)")
	cmd.Flags().Float64Var(&cfg.Gate.Alpha, "alpha", 0.01, "error probability per decision, as gate.alpha")
	return cmd
}
