package chart

import (
	"fmt"

	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// minPointAlerts is the number of alerts that the budget allows for the rows of one point of the chart, at least.
const minPointAlerts = 4

// alertRateFigure charts the alerts of a job without a label beside their budget. It takes the place of the chart of the loss.
func (b *figureBuilder) alertRateFigure() *Figure {
	now := b.m.Now.Alerts
	if now == nil || len(b.windows) == 0 {
		return nil
	}
	per := float64(now.Budget)
	rate := Line{Name: "alerts", Class: served}
	fig := &Figure{
		ID: "loss", Title: "Alerts per " + numtext.Count(int64(now.Budget)) + " rows", Wide: true, Head: []string{"Rows trained", "Alerts", "Rate"},
		Says: "Each row is scored before it is counted. The budget is the rate of a steady stream, and no limit.",
	}
	var from, rows int64
	for _, w := range b.m.Learned.Windows[:len(b.m.Learned.Windows)-len(b.windows)] {
		from = w.Until
	}
	alerts := 0.0
	for i, w := range b.windows {
		alerts += w.Loss * float64(w.Until-from)
		rows += w.Until - from
		from = w.Until
		if float64(rows) < minPointAlerts*per && i < len(b.windows)-1 || rows == 0 {
			continue
		}
		share := alerts / float64(rows)
		rate.X, rate.Y = append(rate.X, float64(w.Until)), append(rate.Y, share*per)
		fig.Rows = append(fig.Rows, []string{numtext.Count(w.Until), fmt.Sprintf("%.0f", alerts), progress.FormatAlertRate(share)})
		alerts, rows = 0, 0
	}
	if len(rate.X) == 0 {
		return nil
	}
	budget := Line{Name: "budget", Class: constant, X: []float64{rate.X[0], float64(from)}, Y: []float64{1, 1}}
	fig.Plot, fig.Key = &Plot{Lines: []Line{budget, rate}, Values: rate.X}, []Line{rate, budget}
	b.annotateLossFigure(fig)
	return fig
}

// AlertReasonsFigure charts how many alerts had each reason as their largest. It returns nil if there are none. alerts says which
// alerts were counted.
func AlertReasonsFigure(reasons []progress.AlertReasonCount, alerts string) *Figure {
	if len(reasons) == 0 {
		return nil
	}
	bars := &Bars{Write: func(k int) string { return numtext.Count(reasons[k].Alerts) }}
	fig := &Figure{ID: "reasons", Title: "Commonest reasons", Says: "The largest reason of " + alerts + ".", Bars: bars, Wide: true, Head: []string{"Reason", "Alerts"}}
	for _, r := range reasons {
		bars.Names, bars.Values = append(bars.Names, r.AlertCause.String()), append(bars.Values, float64(r.Alerts))
		fig.Rows = append(fig.Rows, []string{r.AlertCause.String(), numtext.Count(r.Alerts)})
	}
	return fig
}

// RecentAlertReasonsFigure charts the reasons of a job's newest alerts. a is nil for a job with a label.
func RecentAlertReasonsFigure(a *progress.AnomalyAlertStats) *Figure {
	if a == nil {
		return nil
	}
	return AlertReasonsFigure(a.Reasons, "the newest alerts")
}
