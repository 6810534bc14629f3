package chart

import (
	"fmt"
	"html"
	"strings"
)

// Bars is a chart of horizontal bars, each with its name above it.
type Bars struct {
	Names  []string
	Values []float64
	Spread []float64        // half-width of each bar's error bar; optional
	Write  func(int) string // returns the text after the bar with the given index
}

const barHeight = 38.0

func (p *Bars) svg(width float64, title string) string {
	if len(p.Names) == 0 {
		return ""
	}
	largest, widest := 0.0, 0.0
	for i, v := range p.Values {
		largest, widest = max(largest, v+p.errorBarHalfWidth(i)), max(widest, textWidth(p.Write(i))+10)
	}
	if largest <= 0 {
		largest = 1
	}
	available := width - widest - 4
	var b strings.Builder
	writeSVGOpenTag(&b, width, barHeight*float64(len(p.Names)), title, nil, 0)
	for i, name := range p.Names {
		top := barHeight * float64(i)
		name = truncate(name, int(width/charWidth))
		length := max(1, available*max(0, p.Values[i])/largest)
		fmt.Fprintf(&b, `<text class="name" x="0" y="%.1f">%s</text><rect class="bar" x="0" y="%.1f" width="%.1f" height="12" rx="2"/>`, top+12, html.EscapeString(name), top+18, length)
		end := length
		if s := available * p.errorBarHalfWidth(i) / largest; s > 0.5 {
			end += s
			fmt.Fprintf(&b, `<path class="spread" d="M%.1f %.1fH%.1fm0 -4v8M%.1f %.1fv8"/>`, max(0, length-s), top+24, end, max(0, length-s), top+20)
		}
		fmt.Fprintf(&b, `<text x="%.1f" y="%.1f">%s</text>`, end+6, top+28, html.EscapeString(p.Write(i)))
	}
	b.WriteString("</svg>")
	return b.String()
}

func (p *Bars) errorBarHalfWidth(i int) float64 {
	if p.Spread == nil {
		return 0
	}
	return p.Spread[i]
}
