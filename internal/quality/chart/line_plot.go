package chart

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
	"unicode/utf8"
)

// Plot is a chart of lines and points over a numeric X axis.
type Plot struct {
	Lines  []Line
	Marks  []float64 // X coordinate of each version, drawn as a tick on the axis
	Events []float64 // X coordinate of each change of the champion, drawn as a vertical line
	// Below returns the labels under the X axis tick at x, which are stacked in several rows. Left holds the name of
	// each row of labels.
	Below          func(x float64) []string
	Left           []string
	XTitle, YTitle string // axis titles; optional
	Unit           string // unit of the Y axis; optional
	// Percent makes both axes run from 0 to 100 %. Share does the same, and also draws the diagonal.
	Percent, Share bool
	// FitY starts the Y axis near the lowest value, instead of at 0.
	FitY bool
	// Top limits the Y axis; higher values are drawn at its upper edge. 0 means no limit.
	Top float64
	// Values holds the X coordinate of each row of the figure's table. Scripts use it to show the row under the
	// pointer.
	Values []float64
}

// Line is one series.
type Line struct {
	Name   string
	Class  string // CSS class: served, learner, constant, last, or a result of Series
	X, Y   []float64
	Upper  []float64 // if set, the area between Y and Upper is filled, and no line is drawn
	Dotted bool      // the points are drawn without a line between them
	Size   []float64 // relative area of each point, 0 to 1; optional
}

// Sizes in pixels.
const (
	charWidth     = 6.6 // estimated width of a character
	lineHeight    = 14.0
	rightMargin   = 14.0
	topMargin     = 12.0
	minLeftMargin = 34.0
	tickWidth     = 84.0
)

// maxEventLines is the greatest number of Events that are drawn with vertical lines. More are drawn as markers only.
const maxEventLines = 25

func textWidth(s string) float64 { return charWidth * float64(utf8.RuneCountInString(s)) }

// truncate shortens s to at most limit characters, ending it with an ellipsis.
func truncate(s string, limit int) string {
	if r := []rune(s); len(r) > limit {
		return string(r[:limit-1]) + "…"
	}
	return s
}

// writeSVGOpenTag writes the opening tag of a chart. title is its text for screen readers. rows has the pixel position of each table row.
func writeSVGOpenTag(b *strings.Builder, width, height float64, title string, rows []float64, bottom float64) {
	fmt.Fprintf(b, `<svg viewBox="0 0 %.0f %.0f" role="img" aria-label="%s"`, width, height, html.EscapeString(title))
	if len(rows) > 0 {
		fmt.Fprintf(b, ` data-at="%s" data-bottom="%.0f"`, strings.Trim(fmt.Sprintf("%.0f", rows), "[]"), bottom)
	}
	b.WriteString(`>`)
}

func writeGridLine(b *strings.Builder, left, right, y float64, label string) {
	fmt.Fprintf(b, `<path class="grid" d="M%.1f %.1fH%.1f"/><text x="%.1f" y="%.1f" text-anchor="end">%s</text>`, left, y, right, left-6, y+4, html.EscapeString(label))
}

func writeXAxisTitle(b *strings.Builder, centre, height float64, title string) {
	if title != "" {
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="middle">%s</text>`, centre, height-2, html.EscapeString(title))
	}
}

// svg draws the plot at a size in pixels. title is its text for screen readers.
func (p *Plot) svg(width, height float64, title string) string {
	lowX, highX, lowY, highY := p.bounds()
	if math.IsInf(lowX, 0) {
		return ""
	}
	label := func(v float64) string {
		if p.Share || p.Percent {
			return percentAxisText(v)[0]
		}
		return strings.TrimSpace(formatTick(v) + " " + p.Unit)
	}
	unit := tickStep(highY-lowY, int(height/42))
	first, last := math.Floor(lowY/unit), math.Ceil(highY/unit-1e-9)
	lowY, highY = first*unit, last*unit
	left := minLeftMargin
	for k := range int(last-first) + 1 {
		left = max(left, textWidth(label((first+float64(k))*unit))+10)
	}
	for _, s := range p.Left {
		left = max(left, textWidth(s)+6)
	}
	bottom, right := height-lineHeight*float64(max(1, len(p.Left)))-8, width-rightMargin
	if p.XTitle != "" {
		bottom -= lineHeight
	}
	if p.YTitle != "" {
		left += lineHeight
	}
	x := func(v float64) float64 { return left + (right-left)*(v-lowX)/(highX-lowX) }
	y := func(v float64) float64 {
		return bottom - (bottom-topMargin)*(min(max(v, lowY), highY)-lowY)/(highY-lowY)
	}

	var b strings.Builder
	rows := make([]float64, len(p.Values))
	for i, v := range p.Values {
		rows[i] = x(v)
	}
	writeSVGOpenTag(&b, width, height, title, rows, bottom)
	for k := range int(last-first) + 1 {
		v := (first + float64(k)) * unit
		writeGridLine(&b, left, right, y(v), label(v))
	}
	p.writeXAxisTexts(&b, x, lowX, highX, left, bottom, right)
	writeXAxisTitle(&b, (left+right)/2, height, p.XTitle)
	if p.YTitle != "" {
		fmt.Fprintf(&b, `<text transform="translate(9 %.1f)rotate(-90)" text-anchor="middle">%s</text>`, (topMargin+bottom)/2, html.EscapeString(p.YTitle))
	}
	if p.Share {
		fmt.Fprintf(&b, `<path class="line constant" d="M%.1f %.1fL%.1f %.1f"/>`, x(0), y(0), x(1), y(1))
	}
	p.drawMarkers(&b, x, bottom)
	for i := range p.Lines {
		p.Lines[i].draw(&b, x, y, p.XTitle == "")
	}
	b.WriteString("</svg>")
	return b.String()
}

// drawMarkers draws a tick for each version (p.Marks), and marks each change of the champion (p.Events).
func (p *Plot) drawMarkers(b *strings.Builder, x func(float64) float64, bottom float64) {
	path := func(class string, positions []float64, y float64, shape string) {
		if len(positions) == 0 {
			return
		}
		fmt.Fprintf(b, `<path class="%s" d="`, class)
		for _, at := range positions {
			fmt.Fprintf(b, "M%.1f %.1f%s", at, y, shape)
		}
		b.WriteString(`"/>`)
	}
	path("versions", nonOverlappingPixelPositions(p.Marks, x, 3), bottom, "v-5")
	events := nonOverlappingPixelPositions(p.Events, x, 6)
	path("change", events, topMargin, "l-4 -7h8z")
	if len(events) <= maxEventLines {
		path("since", events, topMargin, fmt.Sprintf("V%.1f", bottom))
	}
}

// bounds returns the ranges of both axes. lowX is infinite if the plot has no data.
func (p *Plot) bounds() (lowX, highX, lowY, highY float64) {
	if p.Share || p.Percent {
		return 0, 1, 0, 1
	}
	lowX, highX, lowY, highY = math.Inf(1), math.Inf(-1), math.Inf(1), math.Inf(-1)
	for _, l := range p.Lines {
		for i, y := range l.Y {
			lowX, highX, lowY, highY = min(lowX, l.X[i]), max(highX, l.X[i]), min(lowY, y), max(highY, y)
		}
		for _, y := range l.Upper {
			highY = max(highY, y)
		}
	}
	for _, x := range p.Marks {
		lowX, highX = min(lowX, x), max(highX, x)
	}
	if !p.FitY {
		lowY = 0
	}
	if p.Top > 0 {
		highY = min(highY, p.Top)
	}
	return lowX, ensureMinAxisRange(lowX, highX), lowY, ensureMinAxisRange(lowY, highY)
}

// ensureMinAxisRange returns an upper bound that differs enough from low for an axis to have ticks.
func ensureMinAxisRange(low, high float64) float64 {
	if least := 1e-9 * math.Abs(low); high-low <= least {
		return low + max(1, least)
	}
	return high
}

// ticks returns at most limit round numbers between low and high.
func ticks(low, high, limit float64) []float64 {
	unit := tickStep(high-low, int(4*limit))
	for math.Floor(high/unit)-math.Ceil(low/unit)+1 > max(1, limit) {
		unit = tickStep(1.01*unit, 1) // the next larger round step
	}
	first := math.Ceil(low / unit)
	var out []float64
	for k := range int(math.Floor(high/unit+1e-9)-first) + 1 {
		out = append(out, (first+float64(k))*unit)
	}
	return out
}

// writeXAxisTexts writes the labels of the X axis. A label that equals its left neighbour is omitted.
func (p *Plot) writeXAxisTexts(b *strings.Builder, x func(float64) float64, lowX, highX, left, bottom, right float64) {
	if p.Below == nil {
		return
	}
	for i, s := range p.Left {
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="end">%s</text>`, left-6, bottom+lineHeight*float64(i+1)+4, html.EscapeString(s))
	}
	limit := (right - left) / tickWidth
	if p.Share || p.Percent {
		limit = max(3, 2*limit) // percentage labels are short, so more ticks fit
	}
	var previous []string
	for _, v := range ticks(lowX, highX, limit) {
		labels := p.Below(v)
		for i, s := range labels {
			if s == "" || i < len(previous) && s == previous[i] {
				continue
			}
			half := textWidth(s) / 2
			fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="middle">%s</text>`, min(max(x(v), left+half), right+rightMargin-half), bottom+lineHeight*float64(i+1)+4, html.EscapeString(s))
		}
		previous = labels
	}
}

// nonOverlappingPixelPositions returns the pixel positions of ascending values, omitting each one that is less than gap pixels after the previous one.
func nonOverlappingPixelPositions(values []float64, x func(float64) float64, gap float64) []float64 {
	var out []float64
	for _, v := range values {
		if at := x(v); len(out) == 0 || at-out[len(out)-1] >= gap {
			out = append(out, at)
		}
	}
	return out
}

// draw writes the line, or its points if it is Dotted. markEnd adds a dot at the end of any line but the baseline.
func (l *Line) draw(b *strings.Builder, x, y func(float64) float64, markEnd bool) {
	if l.Upper != nil {
		fmt.Fprintf(b, `<polygon class="%s" points="`, l.Class)
		for i := range l.Y {
			fmt.Fprintf(b, "%.1f,%.1f ", x(l.X[i]), y(l.Y[i]))
		}
		for i, upper := range slices.Backward(l.Upper) {
			fmt.Fprintf(b, "%.1f,%.1f ", x(l.X[i]), y(upper))
		}
		b.WriteString(`"/>`)
		return
	}
	if !l.Dotted && len(l.Y) > 1 {
		fmt.Fprintf(b, `<path class="line %s" d="`, l.Class)
		for i := range l.Y {
			verb := 'L'
			if i == 0 {
				verb = 'M'
			}
			fmt.Fprintf(b, "%c%.1f %.1f", verb, x(l.X[i]), y(l.Y[i]))
		}
		b.WriteString(`"/>`)
	}
	for i := range l.Y {
		if end := markEnd && i == len(l.Y)-1 && l.Class != constant; !l.Dotted && !end && len(l.Y) > 1 {
			continue
		}
		size := 3.0
		if l.Size != nil {
			size += 5 * math.Sqrt(l.Size[i])
		}
		fmt.Fprintf(b, `<circle class="dot %s" cx="%.1f" cy="%.1f" r="%.1f"/>`, l.Class, x(l.X[i]), y(l.Y[i]), size)
	}
}
