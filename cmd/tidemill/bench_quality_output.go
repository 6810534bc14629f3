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

// benchAnomalies runs and prints the comparison "anomalies".
func (a *app) benchAnomalies(ctx context.Context, cfg bench.QualityConfig) error {
	if bench.HasLabelledLogs(cfg.Data) {
		return a.benchLabelledLogs(ctx, cfg)
	}
	if cfg.Data != "" {
		a.notef("%s has no sets.json that lists labelled logs, so the built-in sets are measured", cfg.Data)
	}
	results, err := bench.Anomalies(ctx, cfg)
	if err != nil {
		return err
	}
	return a.printResult(results, func(w io.Writer) {
		var rows [][]string
		for _, r := range results {
			row := []string{r.Set, display.Count(r.Rows)}
			for _, d := range []bench.Detection{r.Detection, r.Peers["IsolationForest"], r.Peers["River"]} {
				row = append(row, formatDetection(d))
			}
			if d, ok := r.Peers[bench.CountPerKey]; ok {
				row = append(row, formatDetection(d), strings.Join(r.CountKey, ", "))
			} else {
				row = append(row, "–", "–")
			}
			rows = append(rows, row)
		}
		display.Table(w, "SET ROWS TIDEMILL ISOLATION-FOREST RIVER COUNT-PER-KEY COUNTED-BY", rows)
		printAttacks(w, results)
	})
}

// benchLabelledLogs runs and prints the comparison "anomalies" on the logs of --data.
func (a *app) benchLabelledLogs(ctx context.Context, cfg bench.QualityConfig) error {
	results, err := bench.LabelledLogs(ctx, cfg)
	if err != nil {
		return err
	}
	return a.printResult(results, func(w io.Writer) {
		var rows [][]string
		for _, r := range results {
			row := []string{r.Set, display.Count(int64(r.Rows)), fmt.Sprint(r.Incidents)}
			for _, name := range []string{bench.ByTail, bench.ByPrediction, bench.CountPerKey, bench.ZScore} {
				cell := "–"
				if precision, ok := r.AveragePrecision[name]; ok {
					cell = fmt.Sprintf("%.2f", precision)
				}
				row = append(row, cell)
			}
			row = append(row, fmt.Sprint(r.IncidentsFound), fmt.Sprint(r.FalsePositiveCases), fmt.Sprintf("%.1f", r.FalseAlertsPer1000Rows))
			rows = append(rows, row)
		}
		display.Table(w, "SET ROWS INCIDENTS BY-TAIL BY-PREDICTION COUNT-PER-KEY Z-SCORE FOUND FALSE PER-1000", rows)
		fmt.Fprintln(w, "\nThe four rankings have their average precision over cases. FOUND counts the incidents with an alert,")
		fmt.Fprintln(w, "FALSE the ordinary cases with one, and PER-1000 the alerts in 1,000 ordinary rows.")
	})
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

// formatDetection returns the AUC and the average precision as one cell.
func formatDetection(d bench.Detection) string {
	return fmt.Sprintf("%.3f / %.3f", d.AUC, d.AveragePrecision)
}

// printAttacks prints the results of the comparison "anomalies" for each kind of attack.
func printAttacks(w io.Writer, results []bench.AnomalyResult) {
	var rankings, alerts [][]string
	for _, r := range results {
		for _, a := range r.Attacks {
			ranking := []string{a.Kind, formatDetection(a.Detection)}
			found := []string{r.Set, a.Kind, fmt.Sprint(a.Incidents), fmt.Sprint(*r.Alerts), fmt.Sprintf("%d / %d", a.Found, a.FalseAlerts)}
			for _, name := range []string{"IsolationForest", "River", bench.CountPerKey} {
				peer := a.Peers[name]
				ranking = append(ranking, formatDetection(peer.Detection))
				found = append(found, fmt.Sprintf("%d / %d (%d)", peer.Found, peer.FalseAlerts, peer.FoundAtEqualFalseAlerts))
			}
			rankings = append(rankings, append(ranking, strings.Join(a.CountKey, ", ")))
			alerts = append(alerts, found)
		}
	}
	if len(rankings) == 0 {
		return
	}
	fmt.Fprintln(w, "\nAUC / average precision of each kind of attack against the ordinary rows")
	display.Table(w, "KIND TIDEMILL ISOLATION-FOREST RIVER COUNT-PER-KEY COUNTED-BY", rankings)
	fmt.Fprintln(w, "\nAttacks with an alert / alerts on the set's ordinary rows. A peer gets as many alerts as Tidemill.")
	fmt.Fprintln(w, "In brackets: attacks with an alert if the peer gets as many alerts on ordinary rows instead.")
	display.Table(w, "SET KIND ATTACKS ALERTS TIDEMILL ISOLATION-FOREST RIVER COUNT-PER-KEY", alerts)
}
