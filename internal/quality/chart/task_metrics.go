package chart

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// TaskMetricsTable lists a task's metrics for the model and for the baseline. If m is nil, the table has no rows.
func TaskMetricsTable(m *tidemill.TaskMetrics) Table {
	if m == nil {
		return Table{}
	}
	t := Table{Title: "Beside the baseline, " + m.Baseline, Head: []string{"metric", "rows", "model", "baseline"}}
	for _, v := range m.Values {
		t.Rows = append(t.Rows, []string{v.Title, numtext.Count(v.Rows), tidemill.FormatTaskMetric(v.Value), tidemill.FormatTaskMetric(v.Baseline)})
	}
	return t
}

// GroupTaskMetricsTable lists the log loss and the task's metrics for groups of rows. all has the metrics of all rows. Metrics that
// cover only some of the rows are left out.
func GroupTaskMetricsTable(by string, all *tidemill.TaskMetrics, groups []evalmetrics.GroupMetrics) Table {
	t := Table{Title: "By " + by + " (in brackets: " + all.Baseline + ")", Head: []string{by, "rows", "log loss"}}
	shown := slices.DeleteFunc(slices.Clone(all.Values), func(v tidemill.TaskMetric) bool { return v.Rows < all.Values[0].Rows })
	for _, v := range shown {
		t.Head = append(t.Head, v.Title)
	}
	for _, g := range groups {
		row := []string{g.Value, numtext.Count(g.Rows), FormatOptional(g.LogLoss) + " (" + FormatOptional(g.BaselineLogLoss) + ")"}
		for _, column := range shown {
			cell := "–"
			for _, v := range g.Metrics.Values {
				if v.Name == column.Name {
					cell = tidemill.FormatTaskMetric(v.Value) + " (" + tidemill.FormatTaskMetric(v.Baseline) + ")"
				}
			}
			row = append(row, cell)
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}
