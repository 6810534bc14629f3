package main

import (
	"fmt"
	"io"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/predict"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// The number of columns and of words whose contributions are printed for a row.
const (
	contributionsShown = 20
	wordsShown         = 10
)

// printExplainedRow prints the explanation of one prediction.
func (a *app) printExplainedRow(e *predict.Explanation) error {
	if a.json {
		return a.printJSON(e)
	}
	if e.Row > 0 {
		fmt.Fprintln(a.out)
	}
	s := &e.Summary
	var lines [][]string
	for _, c := range s.Computed {
		lines = append(lines, []string{display.TruncateWithEllipsis(c.Column, 40), c.Value})
	}
	if len(lines) > 0 {
		display.Table(a.out, "COLUMN VALUE", lines)
		fmt.Fprintln(a.out)
	}
	lines = [][]string{{"prediction", fmt.Sprintf("%s, by version %d", s.Prediction, e.Version)}}
	if e.Class != "" {
		lines = append(lines, []string{"class", fmt.Sprintf("%s, with probability %s", display.TruncateWithEllipsis(e.Class, 40), numtext.Short(s.Probability))})
	}
	if e.MemoryThrough != nil {
		upTo := "include the rows appended up to " + display.Time(*e.MemoryThrough)
		if e.Stale {
			upTo += ", and are stale"
		}
		lines = append(lines, []string{"windowed aggregates", upTo})
	}
	if e.Past {
		lines = append(lines, []string{"computed columns", "are those that the event had at its time"})
	}
	display.PrintTable(a.out, nil, lines)
	showColumnContributions(a.out, s)
	showWordContributions(a.out, s.Words)
	return nil
}

// showColumnContributions prints each column's contribution to a prediction, the base value and their sum.
func showColumnContributions(w io.Writer, s *predict.ExplanationSummary) {
	if s.Columns == nil {
		return
	}
	var lines [][]string
	rest := 0.0
	for i, t := range s.Columns {
		if i < contributionsShown {
			lines = append(lines, []string{display.TruncateWithEllipsis(t.Column, 40), display.TruncateWithEllipsis(t.Value, 40), display.FormatSigned(t.Contribution)})
		} else {
			rest += t.Contribution
		}
	}
	if more := len(s.Columns) - contributionsShown; more > 0 {
		lines = append(lines, []string{fmt.Sprintf("%d more columns", more), "", display.FormatSigned(rest)})
	}
	lines = append(lines, []string{"base value", "", display.FormatNumber(&s.Base)}, []string{s.ScoreName, "", display.FormatNumber(&s.Score)})
	fmt.Fprintln(w)
	display.Table(w, "COLUMN VALUE CONTRIBUTION", lines)
}

// showWordContributions prints the words that change a prediction the most.
func showWordContributions(w io.Writer, words []predict.ScoreContribution) {
	if len(words) == 0 {
		return
	}
	var lines [][]string
	for _, t := range words[:min(len(words), wordsShown)] {
		lines = append(lines, []string{display.TruncateWithEllipsis(t.Value, 40), display.TruncateWithEllipsis(t.Column, 40), display.FormatSigned(t.Contribution)})
	}
	fmt.Fprintln(w)
	display.Table(w, "WORD COLUMN CONTRIBUTION", lines)
	if more := len(words) - wordsShown; more > 0 {
		fmt.Fprintf(w, "%d more words: --json lists them\n", more)
	}
}
