package evaluator

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// AlertsAtBudget holds the alerts that a model raises at one budget.
type AlertsAtBudget struct {
	Budget tidemill.OneIn `json:"budget"`
	Alerts int64          `json:"alerts"`
	// Precision and Recall are nil without a label, and where they are undefined.
	Precision *float64 `json:"precision,omitempty"`
	Recall    *float64 `json:"recall,omitempty"`
}

// AlertBudgetTable returns the heading and the rows of the table of budgets. figure formats a metric.
func (e *Evaluation) AlertBudgetTable(figure func(*float64) string) (head []string, rows [][]string) {
	head = []string{"Budget", "Alerts", "Rate"}
	if e.Label != "" {
		head = append(head, "Precision", "Recall")
	}
	for _, b := range e.Budgets {
		row := []string{jobs.FormatAlertRate(b.Budget.Share()), numtext.Count(b.Alerts), jobs.FormatAlertRate(float64(b.Alerts) / float64(e.Rows)), figure(b.Precision), figure(b.Recall)}
		rows = append(rows, row[:len(head)])
	}
	return head, rows
}
