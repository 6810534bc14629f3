package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/display"
)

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
