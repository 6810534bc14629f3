package chart

import (
	"encoding/json"
	"strconv"
	"strings"
)

// MarshalJSON encodes a figure for programs that draw it with their own library.
func (f Figure) MarshalJSON() ([]byte, error) {
	type line struct {
		Name   string    `json:"name"`
		Class  string    `json:"class"`
		X      []float64 `json:"x"`
		Y      []float64 `json:"y"`
		Size   []float64 `json:"size,omitempty"` // relative area of each point, 0 to 1
		Dotted bool      `json:"dotted,omitempty"`
		Series *int      `json:"series,omitempty"` // colour index, if the figure has one line for each class
	}
	type tick struct {
		At    float64  `json:"at"`
		Below []string `json:"below"`
	}
	type bar struct {
		Name   string  `json:"name"`
		Value  float64 `json:"value"`
		Spread float64 `json:"spread"`
	}
	out := struct {
		ID     string     `json:"id"`
		Title  string     `json:"title"`
		Says   string     `json:"says"`
		Unit   string     `json:"unit,omitempty"`   // unit of the Y axis
		Share  bool       `json:"share,omitempty"`  // both axes run from 0 to 1
		Top    float64    `json:"top,omitempty"`    // upper limit of the Y axis, if some values exceed it
		Bottom float64    `json:"bottom,omitempty"` // lower limit of the Y axis
		Lines  []line     `json:"lines,omitempty"`
		Marks  []float64  `json:"versions,omitempty"`
		Events []float64  `json:"takeovers,omitempty"`
		Ticks  []tick     `json:"ticks,omitempty"`
		Bars   []bar      `json:"bars,omitempty"`
		Head   []string   `json:"head,omitempty"` // with Rows, the table of a figure that has no chart
		Rows   [][]string `json:"rows,omitempty"`
	}{ID: f.ID, Title: f.Title, Says: strings.TrimSpace(f.Headline + " " + f.Says)}
	if p := f.Plot; p != nil {
		out.Unit, out.Share, out.Marks, out.Events = p.Unit, p.Share, p.Marks, p.Events
		for _, l := range p.Lines {
			encoded := line{l.Name, l.Class, l.X, l.Y, l.Size, l.Dotted, nil}
			if series, err := strconv.Atoi(strings.TrimPrefix(l.Class, "series")); err == nil {
				encoded.Class, encoded.Series = served, &series
			}
			out.Lines = append(out.Lines, encoded)
		}
		lowX, highX, lowY, highY := p.bounds()
		out.Bottom = lowY
		if p.Top > 0 && highY == p.Top {
			out.Top = p.Top
		}
		for _, x := range ticks(lowX, highX, jsonTicks) {
			out.Ticks = append(out.Ticks, tick{x, p.Below(x)})
		}
	}
	if f.Bars != nil {
		for i, name := range f.Bars.Names {
			out.Bars = append(out.Bars, bar{name, f.Bars.Values[i], f.Bars.errorBarHalfWidth(i)})
		}
	}
	if !f.isDrawn() {
		out.Head, out.Rows = f.Head, f.Rows
	}
	return json.Marshal(out)
}

// jsonTicks is the greatest number of X axis ticks in the JSON form.
const jsonTicks = 6
