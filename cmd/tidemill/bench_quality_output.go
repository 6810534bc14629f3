package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/display"
)

// printOnlineQualityTable prints the results of the "stream" comparison as a table, with one row per data set.
func printOnlineQualityTable(w io.Writer, results []bench.QualityResult) {
	var rows [][]string
	for _, r := range results {
		row := append([]string{r.Set}, slices.Repeat([]string{"–"}, 7)...)
		if s := r.Stream; s != nil {
			row[1] = display.Count(int64(s.Rows))
			if s.Loss != nil {
				row[2], row[3] = display.Short(*s.Loss), fmt.Sprintf("%.0f %%", 100*s.Stale)
			}
			for i, peer := range []string{"constant", "last label", "River", "LightGBM"} {
				if loss, ok := lowestPeerLearnerLoss(s.Peers, peer); ok {
					row[4+i] = display.Short(loss)
				}
			}
		}
		rows = append(rows, append(row, cmp.Or(r.Error, r.Missing["stream"])))
	}
	display.Table(w, "SET PREDICTED SERVED STALE BASELINE LAST-LABEL BEST-RIVER LIGHTGBM NOTE", rows)
}

// lowestPeerLearnerLoss returns the least loss among the peers whose names begin with prefix.
func lowestPeerLearnerLoss(peers map[string]float64, prefix string) (least float64, ok bool) {
	for name, loss := range peers {
		if strings.HasPrefix(name, prefix) && (!ok || loss < least) {
			least, ok = loss, true
		}
	}
	return least, ok
}

// printQualityTable prints a table with one row per data set.
func printQualityTable(w io.Writer, results []bench.QualityResult) {
	loss := func(x *float64) string {
		if x == nil {
			return "–"
		}
		return display.Short(*x)
	}
	several := slices.ContainsFunc(results, func(r bench.QualityResult) bool { return r.WorstServed != nil })
	head := "SET ROWS LOSS BASELINE SERVED NEWEST BEHIND LATER BOOSTING BEST-PEER PEER"
	if several {
		head = "SET ROWS LOSS BASELINE SERVED WORST/BASELINE NEWEST BEHIND LATER BOOSTING BEST-PEER PEER"
	}
	var rows [][]string
	for _, r := range results {
		size, behind := "–", "–"
		if r.Rows > 0 {
			size = display.Count(r.Rows)
		}
		if r.BehindP50 != nil {
			behind = display.Count(*r.BehindP50)
		}
		row := []string{r.Set, size, loss(r.Loss), loss(r.Constant), loss(r.ServedLoss)}
		if several {
			row = append(row, loss(r.WorstServed))
		}
		rows = append(rows, append(row, loss(r.NewestLoss), behind, loss(r.LaterLoss), loss(r.BoostingLoss), loss(r.PeerLoss), strings.TrimSpace(r.Peer+" "+r.Error)))
	}
	display.Table(w, head, rows)
}

// benchForecasts runs and prints the comparison "forecast".
func (a *app) benchForecasts(ctx context.Context, cfg bench.QualityConfig) error {
	results, err := bench.Forecasts(ctx, cfg)
	if err != nil {
		return err
	}
	return a.printResult(results, func(w io.Writer) {
		var rows [][]string
		for _, r := range results {
			row := []string{r.Set, r.Delay, display.Count(r.Rows)}
			for _, loss := range []float64{r.Loss, r.Peers["statsforecast"], r.Peers["LightGBM"], r.Peers["moving average"], r.Naive} {
				row = append(row, display.Short(math.Sqrt(loss)))
			}
			for _, share := range r.Coverage {
				row = append(row, fmt.Sprintf("%.0f %%", 100*share))
			}
			rows = append(rows, row)
		}
		display.Table(w, "SET HORIZON ROWS TIDEMILL STATSFORECAST LIGHTGBM MOVING-AVERAGE SEASONAL-NAIVE IN-80% IN-95%", rows)
		printScaledErrors(w, results)
	})
}

// printScaledErrors prints the scaled errors of the comparison "forecast".
func printScaledErrors(w io.Writer, results []bench.ForecastResult) {
	var rows [][]string
	for _, r := range results {
		row, peers := []string{r.Set}, r.PeersScaledError
		for _, scaled := range []float64{r.ScaledError, peers["statsforecast"], peers["LightGBM"], peers["moving average"]} {
			row = append(row, fmt.Sprintf("%.2f %%", 100*scaled))
		}
		rows = append(rows, row)
	}
	fmt.Fprintln(w, "\nScaled error, in which each series counts equally")
	display.Table(w, "SET TIDEMILL STATSFORECAST LIGHTGBM MOVING-AVERAGE", rows)
}

// benchRecommendations runs and prints the comparison "recommend".
func (a *app) benchRecommendations(ctx context.Context, cfg bench.QualityConfig) error {
	results, err := bench.Recommendations(ctx, cfg)
	if err != nil {
		return err
	}
	return a.printResult(results, func(w io.Writer) {
		var rows [][]string
		for _, r := range results {
			add := func(name string, top bench.TopItems) {
				rows = append(rows, []string{r.Set, name, fmt.Sprintf("%.3f", top.HitRate), fmt.Sprintf("%.3f", top.NDCG), top.Variant})
			}
			add("Tidemill", r.TopItems)
			for _, name := range slices.Sorted(maps.Keys(r.Peers)) {
				add(name, r.Peers[name])
			}
		}
		display.Table(w, "SET RECOMMENDER HIT-RATE NDCG BEST-SETTINGS", rows)
	})
}

// benchKerasModels runs and prints the comparison "keras".
func (a *app) benchKerasModels(ctx context.Context, cfg bench.QualityConfig) error {
	results, err := bench.KerasModels(ctx, cfg)
	if err != nil {
		return err
	}
	return a.printResult(results, func(w io.Writer) {
		var rows [][]string
		for _, r := range results {
			rows = append(rows, []string{
				r.Model, r.Output, fmt.Sprintf("%.4f", r.TidemillAUC), fmt.Sprintf("%.4f", r.KerasAUC), fmt.Sprint(r.KerasBatchSize),
			})
		}
		display.Table(w, "MODEL OUTPUT TIDEMILL KERAS KERAS-BATCH", rows)
	})
}

// benchTorchModels runs and prints the comparison "torch".
func (a *app) benchTorchModels(ctx context.Context, cfg bench.QualityConfig) error {
	results, err := bench.TorchModels(ctx, cfg)
	if err != nil {
		return err
	}
	return a.printResult(results, func(w io.Writer) {
		var rows [][]string
		for _, r := range results {
			rows = append(rows, []string{
				r.Model, r.Output, fmt.Sprintf("%.4f", r.TidemillAUC), fmt.Sprintf("%.4f", r.TorchAUC), fmt.Sprint(r.TorchBatchSize),
			})
		}
		display.Table(w, "MODEL OUTPUT TIDEMILL PYTORCH PYTORCH-BATCH", rows)
	})
}

// benchPayments runs and prints the comparison "payments".
func (a *app) benchPayments(ctx context.Context, cfg bench.QualityConfig) error {
	results, err := bench.Payments(ctx, cfg)
	if err != nil {
		return err
	}
	return a.printResult(results, func(w io.Writer) {
		var rows [][]string
		for _, r := range results {
			rows = append(rows, []string{r.Learner, fmt.Sprintf("%.3f", r.AveragePrecision), fmt.Sprintf("%.4f", r.LogLoss)})
		}
		display.Table(w, "LEARNER AVERAGE-PRECISION LOG-LOSS", rows)
	})
}
