package chart

import (
	"fmt"
	"html"
	"io"
	"strings"
	"time"
)

// Page is a self-contained FigureGridHTML page with figures and tables.
type Page struct {
	Title   string
	Text    []string // paragraphs below the title
	Figures []Figure
	Tables  []Table // tables without rows are omitted
	Notes   []string
}

// Table is a table of a Page. Rows may be shorter than Head.
type Table struct {
	Title string
	Head  []string
	Rows  [][]string
}

// seriesColours is the number of series colours in chart.css.
const seriesColours = 6

// SeriesCSSClass returns the Line.Class for the i-th of several models or classes.
func SeriesCSSClass(i int) string { return fmt.Sprintf("series%d", i%seriesColours) }

// TimeAxisText returns a label for t on an axis from first to last.
func TimeAxisText(t, first, last time.Time) string {
	return newTimeFormatter(t.Location(), first.UnixMilli(), last.UnixMilli()).formatShort(t.UnixMilli())
}

// WriteHTML writes the page. It loads nothing, and its only script is the search among many series.
func (p *Page) WriteHTML(w io.Writer) error {
	csp, script := policyAndScript(p.Figures)
	var b strings.Builder
	fmt.Fprintf(&b, `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1"><meta name="color-scheme" content="light dark">
<meta http-equiv="Content-Security-Policy" content="%s"><title>%[2]s</title><style>
%s%s</style></head><body>
<h1>%[2]s</h1>
`, csp, html.EscapeString(p.Title), reportCSS, CSS)
	for _, text := range p.Text {
		fmt.Fprintf(&b, "<p>%s</p>\n", html.EscapeString(text))
	}
	b.WriteString(FigureGridHTML(p.Figures, widths...))
	for _, t := range p.Tables {
		writeTable(&b, t.Title, t.Head, t.Rows)
	}
	if len(p.Notes) > 0 {
		b.WriteString("<h3>Notes</h3>\n")
	}
	for _, note := range p.Notes {
		fmt.Fprintf(&b, "<p>%s</p>\n", html.EscapeString(note))
	}
	b.WriteString(script + "</body></html>\n")
	_, err := io.WriteString(w, b.String())
	return err
}
