package chart

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/history"
	"github.com/tidemill/tidemill/internal/progress"
)

// Figure is a picture with what it says, and its values.
type Figure struct {
	ID    string // among those of a model
	Title string
	Says  string
	Key   []Line // names and classes
	Plot  *Plot
	Bars  *Bars
	Wide  bool // it is as wide as the page
	Head  []string
	Rows  [][]string
}

// Classes of lines.
const (
	served   = "served"
	learner  = "learner"
	constant = "constant"
)

// Figures draws what there is to show of a model. Times are written as of zone.
func Figures(m *history.Model, zone *time.Location) []Figure {
	f := figures{m: m, zone: zone, regression: m.Label.Type == tidemill.Regression}
	var out []Figure
	for _, made := range []func() *Figure{f.loss, f.calibration, f.lag, f.age, f.drift} {
		if fig := made(); fig != nil {
			out = append(out, *fig)
		}
	}
	return out
}

type figures struct {
	m          *history.Model
	zone       *time.Location
	regression bool
}

// size is a loss as people read it: as it is, or by how much numbers are off, in their own unit.
func (f *figures) size(loss float64) float64 {
	if f.regression {
		return math.Sqrt(max(0, 2*loss))
	}
	return loss
}

// Points of what served: each is of so many rows at least, and there are not many more than the picture has room for.
const (
	leastRows  = 100
	mostPoints = 150
)

// losses are those of what served, with that of now at the end.
func (f *figures) losses() (l Line, of []history.Losses) {
	l = Line{Name: "served predictions", Class: served}
	all, now := int64(0), f.m.Now.Live
	for i := range f.m.Served {
		all += f.m.Served[i].Rows
	}
	var sum history.Losses
	for i := range f.m.Served {
		s := &f.m.Served[i]
		x, shown := f.examplesAt(s.At / 1000)
		if !shown {
			continue
		}
		sum.Rows, sum.Version = sum.Rows+s.Rows, s.Version
		share := float64(s.Rows) / float64(sum.Rows)
		sum.Loss += share * (s.Loss - sum.Loss)
		sum.Constant += share * (s.Constant - sum.Constant)
		if sum.Rows < max(leastRows, all/mostPoints) {
			continue
		}
		l.X, l.Y, of = append(l.X, x), append(l.Y, f.size(sum.Loss)), append(of, sum)
		sum = history.Losses{}
	}
	if now != nil {
		l.X, l.Y, of = append(l.X, float64(f.m.Now.Examples)), append(l.Y, f.size(now.Loss)), append(of, *now)
	}
	return l, of
}

func (f *figures) loss() *Figure {
	now, of := f.losses()
	learns, base := Line{Name: "model in training (progressive validation)", Class: learner}, Line{Name: "a constant", Class: constant}
	if f.regression {
		base.Name = "always the mean"
	}
	top := 0.0
	for _, w := range f.m.Learned.Windows {
		learns.X, learns.Y = append(learns.X, float64(w.Until)), append(learns.Y, f.size(w.Loss))
		base.X, base.Y = append(base.X, float64(w.Until)), append(base.Y, f.size(w.Constant))
	}
	if len(base.X) == 0 {
		for i, s := range of {
			base.X, base.Y = append(base.X, now.X[i]), append(base.Y, f.size(s.Constant))
		}
	}
	if len(base.X) == 0 {
		return nil
	}
	for _, y := range base.Y {
		top = max(top, 2*y)
	}
	fig := &Figure{ID: "loss", Title: "Loss", Wide: true, Plot: &Plot{Top: top}}
	if f.regression {
		fig.Title = "Error of " + f.m.Label.Column
	}
	for _, l := range []Line{base, learns, now} {
		if len(l.X) > 0 {
			fig.Plot.Lines = append(fig.Plot.Lines, l)
		}
	}
	fig.Key = slices.Clone(fig.Plot.Lines)
	slices.Reverse(fig.Key)
	for i := range f.m.Versions {
		fig.Plot.Marks = append(fig.Plot.Marks, float64(f.m.Versions[i].Examples))
	}
	if len(fig.Plot.Marks) > 0 {
		fig.Key = append(fig.Key, Line{Name: "versions", Class: "versions"})
	}
	for _, c := range f.m.Changes {
		if x, ok := f.examplesAt(c.At); ok {
			fig.Plot.Events = append(fig.Plot.Events, x)
		}
	}
	if len(fig.Plot.Events) > 0 {
		fig.Key = append(fig.Key, Line{Name: "switches: to an earlier version, to a constant, or by hand", Class: "change"})
	}
	f.times(fig.Plot)
	fig.Says = f.saysLoss(of)
	f.lossRows(fig, now, of, learns, base)
	return fig
}

func (f *figures) saysLoss(of []history.Losses) string {
	if s := f.m.Now.Served; s != nil {
		says := "Served: " + s.String() + "."
		if s.Delay != (tidemill.Delay{}).String() {
			says += " The lines show losses without the label delay."
		}
		return says
	}
	if n := len(of); n > 0 {
		l, who := of[n-1], "The last served version"
		if f.m.Now.Live != nil {
			who = "Version " + version(l.Version)
		}
		return fmt.Sprintf("%s %s on the newest %s rows; a constant %s.", who, f.has(l.Loss), Count(l.Rows), f.has(l.Constant))
	}
	w := f.m.Learned.Windows[len(f.m.Learned.Windows)-1]
	return fmt.Sprintf("The model in training %s on the newest rows, each predicted before training on it; a constant %s.", f.has(w.Loss), f.has(w.Constant))
}

// has says what a loss is.
func (f *figures) has(loss float64) string {
	if f.regression {
		return "is off by " + Number(f.size(loss)) + " (root mean square)"
	}
	return "has a loss of " + Number(loss)
}

func version(n int64) string {
	if n == 0 {
		return "constant"
	}
	return fmt.Sprint(n)
}

// lossRows fills in the values: a row for each version that tells, or for each window of the learner.
func (f *figures) lossRows(fig *Figure, now Line, of []history.Losses, learns, base Line) {
	upper := func(l Line, x float64) string {
		for i := range l.X {
			if x <= l.X[i] || i == len(l.X)-1 {
				return Number(l.Y[i])
			}
		}
		return "–"
	}
	head := []string{"Rows learned", "Time"}
	if f.dated() {
		head = append(head, "Events up to")
	}
	at := func(x float64) []string {
		row := []string{Count(int64(x)), "–"}
		if ms, ok := f.timeAt(x, made); ok {
			row[1] = moment(f.zone, ms)
		}
		if f.dated() {
			ms, _ := f.timeAt(x, watermark)
			row = append(row, moment(f.zone, ms))
		}
		return row
	}
	if len(of) == 0 {
		fig.Head = append(head, "In training", "Constant")
		for i, x := range learns.X {
			fig.Rows = append(fig.Rows, append(at(x), Number(learns.Y[i]), Number(base.Y[i])))
		}
		fig.Plot.Values = learns.X
		return
	}
	fig.Head = append(head, "Version", "Served", "In training", "Constant")
	for i, x := range now.X {
		fig.Rows = append(fig.Rows, append(at(x), version(of[i].Version), Number(now.Y[i]), upper(learns, x), Number(f.size(of[i].Constant))))
	}
	fig.Plot.Values = now.X
}

func (f *figures) calibration() *Figure {
	bins := f.m.Learned.Calibration
	if len(bins) == 0 {
		return nil
	}
	return Calibration(bins, f.m.Label, "the newest rows, each predicted before training on it")
}

// Calibration draws how often predictions came true; rows says of which.
func Calibration(bins []progress.Bin, label history.Label, rows string) *Figure {
	is := label.Column + " is " + label.Positive
	line := Line{Name: "predictions", Class: served, Dotted: true}
	fig := &Figure{ID: "calibration", Title: "Calibration", Head: []string{"Predicted", "Rows", "Mean prediction", "Observed rate"}}
	all, most, off := 0.0, 0.0, 0.0
	for _, b := range bins {
		all, most, off = all+b.Rows, max(most, b.Rows), off+b.Rows*math.Abs(b.Mean-b.True)
	}
	for _, b := range bins {
		line.X, line.Y, line.Size = append(line.X, b.Mean), append(line.Y, b.True), append(line.Size, b.Rows/most)
		fig.Rows = append(fig.Rows, []string{fmt.Sprintf("%g to %g", b.From, b.To), Number(b.Rows), Number(b.Mean), Number(b.True)})
	}
	fig.Plot = &Plot{
		Lines: []Line{line}, Share: true, Values: line.X, Left: []string{""},
		Below: func(x float64) []string { return []string{fmt.Sprintf("%.0f %%", 100*x)} },
	}
	fig.Key = []Line{{Name: "how often " + is + ", by predicted probability", Class: served + " round"}, {Name: "as predicted", Class: constant}}
	fig.Says = fmt.Sprintf("Probabilities that %s are off by %s %% on average, on %s.", is, Number(100*off/all), rows)
	return fig
}

func (f *figures) lag() *Figure {
	line := Line{Name: "rows", Class: served}
	fig := &Figure{ID: "lag", Title: "Lag", Head: []string{"Rows learned", "Time", "Rows behind"}}
	add := func(examples, at, rows int64) {
		line.X, line.Y = append(line.X, float64(examples)), append(line.Y, float64(rows))
		fig.Rows = append(fig.Rows, []string{Count(examples), moment(f.zone, at), Count(rows)})
	}
	for i := range f.m.Versions {
		v := &f.m.Versions[i]
		add(v.Examples, v.Made, v.Missed)
	}
	if len(line.X) == 0 {
		return nil
	}
	if f.m.Now.At > 0 {
		add(max(f.m.Now.Examples, int64(line.X[len(line.X)-1])), f.m.Now.At, f.m.Now.Behind)
	}
	fig.Plot = &Plot{Lines: []Line{line}, Values: line.X, Top: usual(line.Y)}
	f.times(fig.Plot)
	fig.Says = fmt.Sprintf("%s rows are waiting to be trained. The line shows, for each version, the rows that had arrived when it was ready but that it was not trained on.", Count(f.m.Now.Behind))
	return fig
}

// drift lists what drifts, where anything does.
func (f *figures) drift() *Figure {
	all := f.m.Now.Drift
	if len(all) == 0 {
		return nil
	}
	fig := &Figure{ID: "drift", Title: "Drift", Says: "The newest rows differ from earlier ones.", Head: []string{"Column", "What has changed"}}
	for _, d := range all {
		name := cmp.Or(d.Column, "predictions")
		fig.Rows = append(fig.Rows, []string{name, d.What})
	}
	return fig
}

// usual returns where an axis may end that a few outliers would stretch: the last value is always below.
func usual(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return max(5*sorted[len(sorted)*9/10], values[len(values)-1])
}

// oldest is how old events may be when they are learned for their age to say something: others are a replay.
const oldest = 30 * 24 * time.Hour

// age draws how old the newest event was that a version knew, or how long it took from version to version where events have no time, or are
// a replay.
func (f *figures) age() *Figure {
	line := Line{Name: "seconds", Class: served}
	fig := &Figure{ID: "age", Title: "Freshness", Head: []string{"Rows learned", "Time", "Age"}}
	live := f.dated()
	for i := range f.m.Versions {
		v := &f.m.Versions[i]
		live = live && v.Made >= v.Watermark && v.Made-v.Watermark < oldest.Milliseconds()
	}
	for i := range f.m.Versions {
		v := &f.m.Versions[i]
		since := v.Watermark
		if !live {
			if i == 0 {
				continue
			}
			since = f.m.Versions[i-1].Made
		}
		s := float64(max(0, v.Made-since)) / 1000
		line.X, line.Y = append(line.X, float64(v.Examples)), append(line.Y, s)
		fig.Rows = append(fig.Rows, []string{Count(v.Examples), moment(f.zone, v.Made), Span(s)})
	}
	if len(line.X) == 0 {
		return nil
	}
	last := Span(line.Y[len(line.Y)-1])
	size, unit := unitOf(slices.Max(line.Y))
	for i := range line.Y {
		line.Y[i] /= size
	}
	if live {
		fig.Says = fmt.Sprintf("When the last version was created, the newest event it was trained on was %s old.", last)
	} else {
		fig.Says = fmt.Sprintf("The last version came %s after the one before it.", last)
	}
	fig.Plot = &Plot{Lines: []Line{line}, Values: line.X, Unit: unit, Top: usual(line.Y)}
	f.times(fig.Plot)
	return fig
}
