package chart

import (
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// notAtDelay ends the title of a chart whose rows were predicted with labels that clients would not have had yet.
const notAtDelay = ", not at the label delay"

// DescribeEvaluation says what an evaluation has measured, and when. now is the model's served loss, and may be nil.
func DescribeEvaluation(model string, e *history.Evaluation, now *tidemill.ServedLoss, zone *time.Location) string {
	text := fmt.Sprintf("Version %d on %s rows that it was not trained on", e.Version, numtext.Count(e.Rows))
	if e.LabelDelay != "" {
		text += ", at the label delay of " + e.LabelDelay
	}
	text += fmt.Sprintf(", as by: tidemill evaluate %s@%d.", model, e.Version)
	if e.Served != nil {
		text = describeServedRows(e, now)
	} else if now != nil && now.Version > e.Version {
		text += " Later versions have too few such rows."
	}
	text += " Measured " + FormatTime(zone, e.At) + "."
	if e.Positives != nil && len(e.Curve) == 0 {
		text += " ROC and precision-recall curves need both classes, and these rows have only one."
	}
	for _, note := range e.Notes {
		text += " Note: " + note + "."
	}
	return text
}

func describeServedRows(e *history.Evaluation, now *tidemill.ServedLoss) string {
	s := e.Served
	basis := tidemill.ServedLoss{Rows: e.Rows, Delay: s.Delay, AtDelay: true}
	if now != nil {
		basis.Of, basis.Version = now.Of, now.Version
	}
	text := fmt.Sprintf("The predictions of the served loss, by %s, %s. %s of the rows are positive.", basis.Subject(), basis.Basis(), numtext.Count(*e.Positives))
	if s.Last != 0 {
		text += fmt.Sprintf(" Their times range from %s to %s.", FormatTime(time.UTC, s.First), FormatTime(time.UTC, s.Last))
	}
	return text + " The command evaluate measures one version, on other rows."
}

// WhyNoServedCurves returns a sentence that says why a binary model with late labels has no curves. It returns "" for other models.
func WhyNoServedCurves(m *history.Model) string {
	switch s := m.Now.Served; {
	case !m.Now.HasLateLabels() || m.Label.Type != tidemill.Binary:
		return ""
	case s.AtDelay && s.Of == tidemill.OfConstant:
		return "Not measured: the baseline serves, which gives all rows the same probability."
	default:
		return "Not measured: too few rows are old enough to be scored at the label delay of " + s.Delay + "."
	}
}

// alertFigures returns the charts of the precision and of the number of alerts over time. s may be nil.
func alertFigures(s *history.ServedRows) (precision, alerts *Figure) {
	if s == nil || len(s.Periods) == 0 {
		return nil, nil
	}
	hits, flagged := Line{Name: "precision", Class: served}, Line{Name: "alerts", Class: served}
	until, xTitle, tick := "Until", "event time (UTC)", func(x float64) []string {
		return []string{newTimeFormatter(time.UTC, s.First, s.Last).formatShort(int64(x))}
	}
	if s.Last == 0 {
		until, xTitle, tick = "Until row", "scored rows", func(x float64) []string { return []string{formatTick(x)} }
	}
	var table [][]string
	var rows int64
	for _, p := range s.Periods {
		rows += p.Rows
		x, end := float64(p.Last), FormatTime(time.UTC, p.Last)
		if s.Last == 0 {
			x, end = float64(rows), numtext.Count(rows)
		}
		flagged.X, flagged.Y = append(flagged.X, x), append(flagged.Y, 1000*float64(p.Alerts)/float64(p.Rows))
		if p.Precision != nil {
			hits.X, hits.Y = append(hits.X, x), append(hits.Y, 100**p.Precision)
		}
		table = append(table, []string{end, numtext.Count(p.Rows), numtext.Count(p.Alerts), FormatOptional(p.Precision)})
	}
	figure := func(id, title, says, unit string, l Line) *Figure {
		plot := &Plot{Lines: []Line{l}, Values: flagged.X, Below: tick, XTitle: xTitle, Unit: unit}
		return &Figure{ID: id, Title: title, Says: says, Plot: plot, Head: []string{until, "Rows", "Alerts", "Precision"}, Rows: table}
	}
	rule := "An alert is a prediction of at least " + Number(s.Threshold) + ", which flags about as many rows as are positive."
	return figure("precision-over-time", "Precision over time", "The share of the alerts that were positive. "+rule, "%", hits),
		figure("alerts-over-time", "Alerts over time", "The number of alerts per 1,000 rows. "+rule, "", flagged)
}
