package jobs

import (
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// AnomalyAlertStats is the headline figure of a model without a label. Each row was scored just before the job counted it.
type AnomalyAlertStats struct {
	Alerts int64          `json:"alerts"` // number of alerts among the newest Rows rows
	Rows   int64          `json:"rows"`
	Budget tidemill.OneIn `json:"budget"`
	// AllAlerts and AllIncidents cover all rows that the job has trained. A detector of format 1 has no incidents.
	AllAlerts    int64 `json:"all_alerts"`
	AllIncidents int64 `json:"all_incidents,omitempty"`
	// Reasons counts the newest alerts, at most 256, by their largest reason. The commonest comes first.
	Reasons []AlertReasonCount `json:"reasons,omitempty"`
	// Full is true if a table has recently had no room for a value.
	Full bool `json:"full,omitempty"`
}

// AlertReasonCount is the number of alerts with one largest reason.
type AlertReasonCount struct {
	AlertCause
	Alerts int64 `json:"alerts"`
}

// ShareOfRows returns the share of the rows that were alerts.
func (a *AnomalyAlertStats) ShareOfRows() float64 { return float64(a.Alerts) / float64(max(1, a.Rows)) }

// FormatAlertRate formats a share of rows in the form of a budget.
func FormatAlertRate(share float64) string {
	switch {
	case share <= 0:
		return "none"
	case share > 0.1:
		return "1 in " + numtext.Rounded(1/share, 2)
	case share < 1e-9:
		return "under 1 in 10⁹"
	}
	return "1 in " + numtext.Count(int64(math.Round(1/share)))
}

// String returns the figure as all commands print it.
func (a *AnomalyAlertStats) String() string {
	return fmt.Sprintf("%s, budget %s, on the newest %s rows", FormatAlertRate(a.ShareOfRows()), FormatAlertRate(a.Budget.Share()), numtext.Count(a.Rows))
}

// HighRateWarning returns a warning if the rate of alerts is far above the budget, and otherwise "".
func (a *AnomalyAlertStats) HighRateWarning() string {
	const least = 10   // fewer alerts may be chance
	const farAbove = 8 // drifting streams reach 2 to 7 times the budget without an incident
	if a.Alerts < least || a.ShareOfRows() < min(farAbove*a.Budget.Share(), (1+a.Budget.Share())/2) {
		return ""
	}
	what := "alerts are far above their budget: " + a.String()
	if len(a.Reasons) > 0 {
		what += ". The commonest reason is " + a.Reasons[0].AlertCause.String()
	}
	return what
}

// Figure returns the rate of alerts, with the budget as its baseline.
func (a *AnomalyAlertStats) Figure() tidemill.Figure {
	f := tidemill.Figure{
		Name: tidemill.FigureAlertRate, Title: "alert rate", Unit: tidemill.UnitShare, Rows: a.Rows, Text: "–",
		Baseline: new(a.Budget.Share()), BaselineText: "budget " + FormatAlertRate(a.Budget.Share()),
		Basis: fmt.Sprintf("on the newest %s rows; alerts in all: %s", numtext.Count(a.Rows), numtext.Count(a.AllAlerts)),
	}
	if a.Rows > 0 {
		f.Value, f.Text = new(a.ShareOfRows()), FormatAlertRate(a.ShareOfRows())
		f.Against = numtext.Rounded(a.ShareOfRows()/a.Budget.Share(), 2) + " × budget"
	}
	return f
}

// PartRate is the value of AlertCause.Part for a burst of the whole stream. Such a burst is attributed to the column of the event time.
const PartRate = "rate"

// AlertCause names a column that raised a row's score, and the way in which its value is unusual.
type AlertCause struct {
	Column string `json:"column"`
	Part   string `json:"part,omitempty"` // for a feature derived from a timestamp, the calendar part, such as half_hour
	Reason string `json:"reason"`
}

// DisplayName returns the words for the cause in a sentence, such as "country" or "the hour of ts".
func (c AlertCause) DisplayName() string {
	switch c.Part {
	case "":
		return c.Column
	case tidemill.PartHalfHour:
		return "the hour of " + c.Column
	case PartRate:
		return "all rows"
	}
	return "the " + c.Part + " of " + c.Column
}

// String returns a phrase such as "country: unusual for key".
func (c AlertCause) String() string { return c.DisplayName() + ": " + c.Reason }
