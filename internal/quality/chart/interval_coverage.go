package chart

import (
	"fmt"

	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
)

// IntervalCoverageTableRows returns a row for each interval and each quantile: its name, the share of the labels that it should hold,
// the share that it held, and an interval's mean width.
func IntervalCoverageTableRows(q *evalmetrics.QuantileMetrics) (rows [][]string) {
	for _, in := range q.Intervals {
		rows = append(rows, []string{FormatPercent(in.Share) + " interval", FormatPercent(in.Share), FormatPercent(in.Coverage), Number(in.Width)})
	}
	for _, l := range q.Levels {
		rows = append(rows, []string{fmt.Sprint("up to quantile ", l.Level), FormatPercent(l.Level), FormatPercent(l.Below), ""})
	}
	return rows
}

// intervalCoverage lists how many labels the prediction intervals held. It returns nil if the model has no quantiles.
func intervalCoverage(q *evalmetrics.QuantileMetrics) *Figure {
	if q == nil {
		return nil
	}
	f := &Figure{ID: "coverage", Title: "Coverage", Says: "The share of the labels in each range. Mean pinball loss " + Number(q.Pinball) + ".", Head: []string{"Range", "Coverage"}}
	for _, row := range IntervalCoverageTableRows(q) {
		f.Rows = append(f.Rows, []string{row[0], row[2]})
	}
	return f
}
