package chart

import (
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// ThresholdFigures returns a table of what the chosen thresholds flag, followed by the round ones. It returns none unless the evaluation
// has a curve.
func ThresholdFigures(e *history.Evaluation, chosen []float64) []Figure {
	if len(e.Curve) == 0 {
		return nil
	}
	f := Figure{
		ID: "thresholds", Title: "Thresholds", Wide: true, Says: "A row is an alert if its probability is at least the threshold.",
		Head: []string{"Threshold", "Precision", "Recall", "Share of rows", "Alerts", "Alerts per day"},
	}
	all := slices.Clone(chosen)
	for _, t := range slices.Concat(e.Curve.Low(), e.Thresholds) {
		if !slices.Contains(all, t.At) {
			all = append(all, t.At)
		}
	}
	for _, at := range all {
		c := e.Curve.Choose(evalmetrics.Goal{Metric: evalmetrics.AtLeast, Wanted: at}, e.RowsPerDay)
		row := []string{numtext.Exact(at), "–", FormatPercent(0), FormatPercent(0), "0", FormatOptional(c.AlertsPerDay)}
		if p := c.Threshold; p != nil {
			alerts := int64(math.Round(p.Share * float64(e.Rows)))
			copy(row[1:], []string{FormatPercent(p.Precision), FormatPercent(p.Recall), FormatPercent(p.Share), numtext.Count(alerts)})
		}
		f.Rows = append(f.Rows, row)
	}
	return []Figure{f}
}
