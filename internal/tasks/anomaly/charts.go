package anomaly

import (
	"fmt"

	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// minPointAlerts is the number of alerts that the budget allows for the rows of one point of the chart, at least.
const minPointAlerts = 4

// OverTime implements chart.TaskHistory. It charts the job's alerts beside their budget.
func (Task) OverTime(m *history.Model, windows []progress.Window) *chart.Figure {
	now := m.Now.Alerts
	if now == nil || len(windows) == 0 {
		return nil
	}
	per := float64(now.Budget)
	rate := chart.Line{Name: "alerts", Class: chart.ServedClass}
	fig := &chart.Figure{
		ID: "loss", Title: "Alerts per " + numtext.Count(int64(now.Budget)) + " rows", Wide: true, Head: []string{"Rows trained", "Alerts", "Rate"},
		Says: "Each row is scored before it is counted. The budget is the rate of a steady stream, and no limit.",
	}
	var from, rows int64
	for _, w := range m.Learned.Windows[:len(m.Learned.Windows)-len(windows)] {
		from = w.Until
	}
	alerts := 0.0
	for i, w := range windows {
		alerts += w.Loss * float64(w.Until-from)
		rows += w.Until - from
		from = w.Until
		if float64(rows) < minPointAlerts*per && i < len(windows)-1 || rows == 0 {
			continue
		}
		share := alerts / float64(rows)
		rate.X, rate.Y = append(rate.X, float64(w.Until)), append(rate.Y, share*per)
		fig.Rows = append(fig.Rows, []string{numtext.Count(w.Until), fmt.Sprintf("%.0f", alerts), jobs.FormatAlertRate(share)})
		alerts, rows = 0, 0
	}
	if len(rate.X) == 0 {
		return nil
	}
	budget := chart.Line{Name: "budget", Class: chart.ConstantClass, X: []float64{rate.X[0], float64(from)}, Y: []float64{1, 1}}
	fig.Plot, fig.Key = &chart.Plot{Lines: []chart.Line{budget, rate}, Values: rate.X}, []chart.Line{rate, budget}
	return fig
}

// ReasonFigures returns a chart of how many alerts had each reason as their largest, or none without reasons. alerts says
// which alerts were counted.
func ReasonFigures(reasons []jobs.AlertReasonCount, alerts string) []chart.Figure {
	if len(reasons) == 0 {
		return nil
	}
	bars := &chart.Bars{Write: func(k int) string { return numtext.Count(reasons[k].Alerts) }}
	fig := chart.Figure{ID: "reasons", Title: "Commonest reasons", Says: "The largest reason of " + alerts + ".", Bars: bars, Wide: true, Head: []string{"Reason", "Alerts"}}
	for _, r := range reasons {
		bars.Names, bars.Values = append(bars.Names, r.AlertCause.String()), append(bars.Values, float64(r.Alerts))
		fig.Rows = append(fig.Rows, []string{r.AlertCause.String(), numtext.Count(r.Alerts)})
	}
	return []chart.Figure{fig}
}

// Recent implements chart.TaskHistory. It charts the reasons of the job's newest alerts.
func (Task) Recent(m *history.Model) []chart.Figure {
	if m.Now.Alerts == nil {
		return nil
	}
	return ReasonFigures(m.Now.Alerts.Reasons, "the newest alerts")
}
