package chart

import (
	"cmp"
	"fmt"
	"html"
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Histogram has a group of vertical bars for each bin, with one bar for each series.
type Histogram struct {
	Bins   []string // names of the bins
	Series []Line   // each line's Y holds the share of rows in each bin, 0 to 1; X is unused
	XTitle string
}

// DriftFigures returns a chart for each drifting column, with its reference distribution beside its recent one.
func DriftFigures(distributions []wire.DriftBeforeAndAfter) (out []Figure) {
	for _, d := range distributions {
		if len(d.Bins) == 0 || len(d.Reference) != len(d.Bins) || len(d.Recent) != len(d.Bins) {
			continue
		}
		h := &Histogram{Bins: d.Bins, Series: []Line{{Name: "Reference", Class: constant, Y: d.Reference}, {Name: "Recent", Class: learner, Y: d.Recent}}}
		fig := h.figure("drift-"+d.Column, cmp.Or(d.Column, "Loss per row"), "Value")
		fig.Says = fmt.Sprintf("Rows before the change, and the %s rows that raised the alarm.", numtext.Count(int64(d.RecentRows)))
		fig.Key = []Line{{Name: "reference", Class: constant + " square"}, {Name: "recent", Class: learner + " square"}}
		out = append(out, *fig)
	}
	return out
}

// figure returns a Figure of h with its table. binHead is the heading of the table's first column.
func (h *Histogram) figure(id, title, binHead string) *Figure {
	fig := &Figure{ID: id, Title: title, Histogram: h, Head: []string{binHead}}
	for _, name := range h.Bins {
		fig.Rows = append(fig.Rows, []string{name})
	}
	for _, s := range h.Series {
		fig.Head = append(fig.Head, s.Name)
		for i, share := range s.Y {
			fig.Rows[i] = append(fig.Rows[i], FormatPercent(share))
		}
	}
	return fig
}

const (
	maxBinLabel = 18 // maximum length of a bin's label, in characters
	maxBarWidth = 44.0
	labelSine   = 0.57 // sine of 35°, the angle of labels that are too long to be horizontal
)

func (h *Histogram) svg(width, height float64, title string) string {
	const left = 44.0
	right := width - rightMargin
	slot := (right - left) / float64(len(h.Bins))
	labels, longest := make([]string, len(h.Bins)), 0.0
	for i, name := range h.Bins {
		labels[i] = truncate(name, maxBinLabel)
		longest = max(longest, textWidth(labels[i]))
	}
	slanted := longest > slot-6
	bottom := height - lineHeight - 8
	if slanted {
		bottom -= labelSine * longest * 0.8
	}
	if h.XTitle != "" {
		bottom -= lineHeight
	}
	top := 0.01
	for _, s := range h.Series {
		top = max(top, slices.Max(s.Y))
	}
	unit := max(0.01, tickStep(top, 5))
	top = math.Ceil(top/unit*(1-1e-9)) * unit
	y := func(v float64) float64 { return topMargin + (bottom-topMargin)*(1-v/top) }
	centres := make([]float64, len(h.Bins))
	for i := range centres {
		centres[i] = left + slot*(float64(i)+0.5)
	}

	var b strings.Builder
	writeSVGOpenTag(&b, width, height, title, centres, bottom)
	for v := 0.0; v <= top*(1+1e-9); v += unit {
		writeGridLine(&b, left, right, y(v), percentAxisText(v)[0])
	}
	bar := min(maxBarWidth, 0.8*slot/float64(len(h.Series)))
	labelEvery := int(math.Ceil(lineHeight / labelSine / slot))
	for i, centre := range centres {
		for k, s := range h.Series {
			x := centre + bar*(float64(k)-float64(len(h.Series))/2)
			fmt.Fprintf(&b, `<rect class="bar %s" x="%.1f" y="%.1f" width="%.1f" height="%.1f" rx="1.5"/>`, s.Class, x+0.5, y(s.Y[i]), bar-1, bottom-y(s.Y[i]))
		}
		label := html.EscapeString(labels[i])
		if !slanted {
			fmt.Fprintf(&b, `<text x="%.1f" y="%.1f" text-anchor="middle">%s</text>`, centre, bottom+lineHeight+4, label)
		} else if (len(centres)-1-i)%labelEvery == 0 {
			fmt.Fprintf(&b, `<text transform="translate(%.1f %.1f)rotate(-35)" text-anchor="end">%s</text>`, centre+4, bottom+12, label)
		}
	}
	writeXAxisTitle(&b, (left+right)/2, height, h.XTitle)
	b.WriteString("</svg>")
	return b.String()
}
