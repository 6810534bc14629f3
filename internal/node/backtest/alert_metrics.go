package backtest

import (
	"slices"

	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/logodds"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file measures how well the answers for a binary label rank the rows.

const (
	defaultShare  = 0.01 // see Config.Shares
	histogramBins = 4096 // the limit for each histogram of answers
)

// AlertMetrics measures a contender's answers as a source of alerts.
type AlertMetrics struct {
	Positives int64 `json:"positives"`
	// AveragePrecision and AUC are nil unless both classes occur.
	AveragePrecision *float64 `json:"average_precision"`
	AUC              *float64 `json:"auc"`
	// Choices has the threshold, precision and recall for each of Config.Shares, as chosen on these rows.
	Choices []evalmetrics.Choice `json:"choices"`
}

// alertMetrics returns the metrics of the answers in h. It returns nil if the label is not binary.
func (s *scoreboard) alertMetrics(h *logodds.Histogram) *AlertMetrics {
	if !s.binary {
		return nil
	}
	m := &AlertMetrics{Positives: h.Positives}
	if auc, precision, _, ok := h.Ranking(); ok {
		m.AUC, m.AveragePrecision = &auc, &precision
	}
	curve, shares := evalmetrics.HistogramCurve(h), s.r.cfg.Shares
	if len(shares) == 0 {
		shares = []float64{defaultShare}
	}
	for _, share := range shares {
		m.Choices = append(m.Choices, curve.Choose(evalmetrics.Goal{Metric: evalmetrics.Share, Wanted: share}, 0))
	}
	return m
}

// alertTables returns the tables of the AlertMetrics, for all rows and by period. It returns nil if the label is not binary.
func (r *Result) alertTables() (all, byPeriod []chart.Table) {
	if r.All.Contenders[0].AlertMetrics == nil {
		return nil, nil
	}
	head := []string{"predictor", "positives", "average precision", "AUC", "share", "threshold", "flagged", "precision", "recall"}
	whole := chart.Table{Title: "Alerts (the threshold flags at most the given share of the rows)", Head: head, Rows: r.All.alertRows()}
	periods := chart.Table{Title: "Alerts by period of " + r.Period + " (each period has its own threshold)", Head: append([]string{"from"}, head...)}
	for _, p := range r.Periods {
		for _, row := range p.alertRows() {
			periods.Rows = append(periods.Rows, append([]string{r.formatTimeOrRowNumber(p.First)}, row...))
		}
	}
	return []chart.Table{whole}, []chart.Table{periods}
}

// alertRows returns a table row for each contender and share.
func (m MeanLosses) alertRows() (rows [][]string) {
	for _, c := range m.Contenders {
		ranking := []string{c.Name, numtext.Count(c.Positives), chart.FormatOptional(c.AveragePrecision), chart.FormatOptional(c.AUC)}
		for _, choice := range c.Choices {
			alerts := []string{"none", "–", "–", "–"}
			if t := choice.Threshold; t != nil {
				alerts = []string{numtext.Exact(t.At), chart.FormatPercent(t.Share), chart.Number(t.Precision), chart.Number(t.Recall)}
			}
			rows = append(rows, slices.Concat(ranking, []string{chart.FormatPercent(choice.Wanted)}, alerts))
		}
	}
	return rows
}
