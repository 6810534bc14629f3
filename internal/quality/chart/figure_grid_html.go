package chart

import (
	_ "embed"
	"fmt"
	"html"
	"strings"
)

// CSS is the style sheet of figures. The surrounding page defines the colour variables --card, --text, --quiet and --line.
//
//go:embed chart.css
var CSS string

// Sizes in pixels that must match chart.css.
const (
	gap     = 12.0 // space between figures
	padding = 34.0 // horizontal padding and border of a figure, both sides together
)

// FigureGridHTML renders figures in a grid of the given width in pixels. With several widths, each chart is rendered once for each, and chart.css
// shows the one that fits.
func FigureGridHTML(figures []Figure, widths ...float64) string {
	var b strings.Builder
	perRow := maxFiguresPerRow(figures)
	fmt.Fprintf(&b, `<div class="figures"><div class="charts by%g">`, perRow)
	chosen := func(i int) bool { return i >= 0 && i < len(figures) && figures[i].Choice != "" }
	for i := range figures {
		f, checked := &figures[i], ""
		if chosen(i) && !chosen(i-1) {
			b.WriteString(`<div class="choices whole" role="radiogroup" aria-label="Series">`)
			checked = " checked"
		}
		if chosen(i) {
			fmt.Fprintf(&b, `<label><input type="radio" name="series" value="%s"%s> %[1]s</label>`, html.EscapeString(f.Choice), checked)
		}
		f.write(&b, widths, perRow)
		if chosen(i) && !chosen(i+1) {
			b.WriteString(`</div>`)
		}
	}
	b.WriteString(`</div></div>`)
	return b.String()
}

// write renders one figure of FigureGridHTML.
func (f *Figure) write(b *strings.Builder, widths []float64, perRow float64) {
	class := ""
	if f.Wide {
		class = ` class="whole"`
	}
	fmt.Fprintf(b, `<figure%s data-key="%s"><figcaption><b>%s</b> %s`, class, html.EscapeString(f.ID), html.EscapeString(f.Title), html.EscapeString(f.Says))
	f.writeLegend(b)
	b.WriteString(`</figcaption>`)
	switch {
	case !f.isDrawn() && len(f.Head) > 2:
		f.writeTable(b)
		b.WriteString(`</figure>`)
		return
	case !f.isDrawn():
		f.writeList(b)
		return
	}

	if len(widths) == 1 {
		b.WriteString(f.svg(widths[0], perRow))
	} else {
		for _, width := range widths {
			fmt.Fprintf(b, `<div class="for%g">%s</div>`, figuresPerRow(width), f.svg(width, perRow))
		}
	}
	b.WriteString(`<output></output>`) // scripts write the values under the pointer into this element
	fmt.Fprintf(b, `<details><summary>Values<span class="of"> of %s</span></summary>`, html.EscapeString(f.Title))
	f.writeTable(b)
	b.WriteString(`</details></figure>`)
}

func (f *Figure) isDrawn() bool { return f.Plot != nil || f.Bars != nil || f.Histogram != nil }

// maxFiguresPerRow returns the number of figures per row on a wide screen, chosen so that the last row is full where possible.
func maxFiguresPerRow(figures []Figure) float64 {
	narrow := 0
	for i := range figures {
		if !figures[i].Wide {
			narrow++
		}
	}
	switch narrow {
	case 0, 1:
		return 1
	case 2, 4:
		return 2
	}
	return 3
}

// figuresPerRow returns the number of figures that fit side by side in a width. chart.css has the same limits.
func figuresPerRow(width float64) float64 {
	switch {
	case width < 560:
		return 1
	case width < 900:
		return 2
	}
	return 3
}

// svg draws the figure for a grid of the given width, with at most perRow figures in a row.
func (f *Figure) svg(width, perRow float64) string {
	height, n := 170.0, min(figuresPerRow(width), perRow)
	switch {
	case f.Wide:
		height, n = 220, 1
	case f.Plot != nil && f.Plot.XTitle != "", f.Histogram != nil && f.Histogram.XTitle != "":
		height = 240
	case f.Histogram != nil:
		height = 200
	}
	width = (width-(n-1)*gap)/n - padding
	title := f.Title + ": " + f.Says
	switch {
	case f.Bars != nil:
		return f.Bars.svg(width, title)
	case f.Histogram != nil:
		return f.Histogram.svg(width, height, title)
	}
	return f.Plot.svg(width, height, title)
}

// writeList writes the rows of a figure that has no chart.
func (f *Figure) writeList(b *strings.Builder) {
	b.WriteString(`<dl>`)
	for _, row := range f.Rows {
		fmt.Fprintf(b, `<dt>%s</dt><dd>%s</dd>`, html.EscapeString(row[0]), html.EscapeString(row[1]))
	}
	b.WriteString(`</dl></figure>`)
}

func (f *Figure) writeLegend(b *strings.Builder) {
	if len(f.Key) == 0 {
		return
	}
	b.WriteString(`<ul class="key">`)
	for _, l := range f.Key {
		sign := `<path class="line ` + l.Class + `" d="M0 6H18"/>`
		switch l.Class {
		case served + " round":
			sign = `<circle class="dot served" cx="9" cy="6" r="5"/>`
		case constant + " square", learner + " square":
			sign = `<rect class="bar ` + l.Class + `" x="4" y="1" width="10" height="10" rx="2"/>`
		case interval:
			sign = `<rect class="interval" x="0" y="1" width="18" height="10"/>`
		case "versions":
			sign = `<path class="versions" d="M5 3v6M9 3v6M13 3v6"/>`
		case "change":
			sign = `<path class="change" d="M9 10l-4 -7h8z"/>`
		}
		fmt.Fprintf(b, `<li><svg viewBox="0 0 18 12" aria-hidden="true">%s</svg>%s</li>`, sign, html.EscapeString(l.Name))
	}
	b.WriteString(`</ul>`)
}

func (f *Figure) writeTable(b *strings.Builder) {
	fmt.Fprintf(b, `<div class="values" tabindex="0" role="region" aria-label="Values of %s"><table><thead><tr>`, html.EscapeString(f.Title))
	for _, h := range f.Head {
		fmt.Fprintf(b, `<th scope="col">%s`, html.EscapeString(h))
	}
	b.WriteString(`<tbody>`)
	for _, row := range f.Rows {
		b.WriteString(`<tr>`)
		for _, c := range row {
			b.WriteString(`<td>`)
			b.WriteString(html.EscapeString(c))
		}
	}
	b.WriteString(`</table></div>`)
}
