package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/learn"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// showAlertReasons prints the commonest reasons of alerts.
func showAlertReasons(w io.Writer, reasons []jobs.AlertReasonCount) {
	if len(reasons) == 0 {
		return
	}
	var lines [][]string
	for _, r := range reasons {
		lines = append(lines, []string{display.Count(r.Alerts), display.TruncateWithEllipsis(r.AlertCause.String(), 80)})
	}
	fmt.Fprintln(w)
	display.Table(w, "ALERTS LARGEST-REASON", lines)
}

// showAlerts prints a job's rate of alerts and their commonest reasons, as rows of its status.
func showAlerts(row func(name, format string, args ...any), a *jobs.AnomalyAlertStats) {
	const shown = 3
	row("alerts", "%s", a)
	if a.AllIncidents > 0 {
		row("in all", "alerts: %s; incidents: %s", display.Count(a.AllAlerts), display.Count(a.AllIncidents))
	}
	var reasons []string
	for _, r := range a.Reasons[:min(len(a.Reasons), shown)] {
		reasons = append(reasons, fmt.Sprintf("%s (%d)", r.AlertCause, r.Alerts))
	}
	if reasons != nil {
		row("reasons", "%s", strings.Join(reasons, "; "))
	}
}

// showNewestIncidents prints the first of a job's incidents, which begin with the newest.
func showNewestIncidents(w io.Writer, all []incident.Incident) {
	const shown = 5
	if len(all) == 0 {
		return
	}
	fmt.Fprintln(w, "\nThe newest incidents")
	showIncidents(w, all[:min(len(all), shown)])
}

// showIncidents prints a table of incidents.
func showIncidents(w io.Writer, all []incident.Incident) {
	var lines [][]string
	for _, in := range all {
		lines = append(lines, []string{in.Began(), in.Span(), display.Count(in.Rows), display.Count(in.Alerts), display.TruncateWithEllipsis(cmp.Or(in.Key, "-"), 50), in.Describe()})
	}
	display.Table(w, "START SPAN ROWS ALERTS KEY WHY", lines)
}

// showUnusualRows prints the alerts and the most unusual rows of a table that learn has scored.
func showUnusualRows(w io.Writer, r *learn.Result) {
	a := r.Alerts
	fmt.Fprintf(w, "\n%s: %s rows, %s alerts (%s; the budget is %s)\n",
		r.Model, display.Count(a.Rows), display.Count(a.Alerts), jobs.FormatAlertRate(a.ShareOfRows()), jobs.FormatAlertRate(a.Budget.Share()))
	if len(r.Incidents) > 0 {
		fmt.Fprintf(w, "\nIncidents: %s, the most unusual first\n", display.Count(a.AllIncidents))
		showIncidents(w, r.Incidents)
		fmt.Fprintln(w, "\nThe most unusual rows")
	}
	var lines [][]string
	for _, u := range r.Unusual {
		lines = append(lines, []string{display.Count(u.Row), numtext.Fixed(float64(u.Score), 1), jobs.FormatAlertRate(u.Tail), u.Why})
	}
	display.Table(w, "ROW SCORE AS-UNUSUAL WHY", lines)
	if r.Output != "" {
		fmt.Fprintf(w, "\nAll rows with their scores are in %s\n", r.Output)
	}
}
