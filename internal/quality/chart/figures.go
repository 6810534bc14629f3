package chart

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Figure is a chart with its caption and the table of its values. A Figure without Plot, Bars and Histogram shows only its Rows.
type Figure struct {
	ID    string // unique among the figures of one model
	Title string
	Says  string // the figure's caption
	// Headline states the model's loss and its baseline. Only the JSON form has it, because FigureGridHTML pages show these numbers at their top.
	Headline  string
	Key       []Line // entries of the legend; only their Name and Class are used
	Plot      *Plot
	Bars      *Bars
	Histogram *Histogram
	Wide      bool // the figure spans the whole page
	// Choice, if set, is the name by which the reader selects the figure. Of consecutive such figures, one is shown.
	Choice string
	Head   []string
	Rows   [][]string
}

// CSS classes of lines.
const (
	served   = "served"
	learner  = "learner"
	constant = "constant"
	interval = "interval"
)

// The same classes, for the charts of other packages.
const ServedClass, LearnerClass, ConstantClass, IntervalClass = served, learner, constant, interval

// TaskHistory draws the history of a model that has no loss.
type TaskHistory interface {
	// OverTime returns the chart that takes the place of the loss, for the newest windows of m.Learned. Its X axis is the number
	// of trained rows. It returns nil if there is no data.
	OverTime(m *history.Model, windows []progress.Window) *Figure
	// Recent returns the charts of the newest rows.
	Recent(m *history.Model) []Figure
}

// QualityFigures returns all charts that a model's history has data for. Times are formatted in zone. own is nil for
// a model with a loss.
func QualityFigures(m *history.Model, own TaskHistory, zone *time.Location) []Figure {
	b := newFigureBuilder(m, zone)
	figures := nonNilFigures(b.lossFigure(own), TrainingCalibrationFigure(m))
	if own != nil {
		figures = append(figures, own.Recent(m)...)
	}
	return append(figures, nonNilFigures(b.lagFigure(), b.freshnessFigure(), b.driftAlarmList())...)
}

// FiguresOverTime returns the charts of loss, lag and freshness, limited to the versions that were created at or after since. It returns nil if
// there is no such version. The zero time selects the whole history.
func FiguresOverTime(m *history.Model, own TaskHistory, zone *time.Location, since time.Time) []Figure {
	b := newFigureBuilder(m, zone)
	if !since.IsZero() {
		first := b.versions.firstVersionSince(since.UnixMilli())
		if first == len(b.versions) {
			return nil
		}
		b.versions, b.restarted = b.versions[first:], b.restarted && first == 0
		b.windows = slices.DeleteFunc(slices.Clone(b.windows), func(w progress.Window) bool { return w.Until < b.versions[0].Examples })
	}
	return nonNilFigures(b.lossFigure(own), b.lagFigure(), b.freshnessFigure())
}

// nonNilFigures returns the figures that are not nil.
func nonNilFigures(figures ...*Figure) (out []Figure) {
	for _, f := range figures {
		if f != nil {
			out = append(out, *f)
		}
	}
	return out
}

// figureBuilder makes the charts whose X axis is the number of trained rows.
type figureBuilder struct {
	m         *history.Model
	zone      *time.Location
	unit      numtext.LossUnit
	versions  timeline
	restarted bool              // true if the charts leave out an earlier training run
	windows   []progress.Window // windows of progressive validation that lie within the time range
}

func newFigureBuilder(m *history.Model, zone *time.Location) *figureBuilder {
	b := &figureBuilder{m: m, zone: zone, unit: m.LossUnit(), windows: m.Learned.Windows}
	b.versions, b.restarted = newTimeline(m.Versions)
	return b
}

// currentTrainedRows returns the current number of trained rows, which is the X coordinate of the present. A job's row count
// falls after a rewind, but the result is never below the last version's count.
func (b *figureBuilder) currentTrainedRows() int64 {
	if n := len(b.versions); n > 0 {
		return max(b.m.Now.Examples, b.versions[n-1].Examples)
	}
	return b.m.Now.Examples
}

func (b *figureBuilder) lagFigure() *Figure {
	if len(b.versions) == 0 {
		return nil
	}
	line := Line{Name: "rows", Class: served}
	fig := &Figure{ID: "lag", Title: "Training lag", Head: []string{"Rows trained", "Time", "Rows behind"}}
	add := func(examples, at, rows int64) {
		line.X, line.Y = append(line.X, float64(examples)), append(line.Y, float64(rows))
		fig.Rows = append(fig.Rows, []string{numtext.Count(examples), FormatTime(b.zone, at), numtext.Count(rows)})
	}
	for _, v := range b.versions {
		add(v.Examples, v.Made, v.Missed)
	}
	if b.m.Now.At > 0 {
		add(b.currentTrainedRows(), b.m.Now.At, b.m.Now.Behind)
	}
	fig.Plot = &Plot{Lines: []Line{line}, Values: line.X, Top: yLimitWithoutOutliers(line.Y)}
	b.setXAxisTexts(fig.Plot)
	fig.Says = fmt.Sprintf("Rows waiting to be trained on when each version became ready. Now: %s.", numtext.Count(b.m.Now.Behind))
	return fig
}

// driftAlarmList lists the drift alarms. It returns nil if there are none.
func (b *figureBuilder) driftAlarmList() *Figure {
	if len(b.m.Now.Drift) == 0 {
		return nil
	}
	fig := &Figure{ID: "drift", Title: "Drift", Says: "Recent rows differ from earlier ones.", Head: []string{"Column", "Change"}}
	for _, d := range b.m.Now.Drift {
		fig.Rows = append(fig.Rows, []string{cmp.Or(d.Column, "predictions"), d.What})
	}
	return fig
}

// yLimitWithoutOutliers returns an upper limit for a Y axis that cuts off outliers, but never the last value.
func yLimitWithoutOutliers(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return max(5*sorted[len(sorted)*9/10], values[len(values)-1])
}

// maxLiveAge is the greatest age of events in a live stream. Older events are taken to be a replay, for which their age means nothing.
const maxLiveAge = 30 * 24 * time.Hour

// freshnessFigure charts the age of each version's newest event. For a replay, or rows without event times, it charts the time between versions.
func (b *figureBuilder) freshnessFigure() *Figure {
	line := Line{Name: "seconds", Class: served}
	fig := &Figure{ID: "age", Title: "Freshness", Head: []string{"Rows trained", "Time", "Age"}}
	live := b.versions.hasEventTimes()
	for _, v := range b.versions {
		live = live && v.Made >= v.Watermark && v.Made-v.Watermark < maxLiveAge.Milliseconds()
	}
	for i, v := range b.versions {
		since := v.Watermark
		if !live {
			if i == 0 {
				continue
			}
			since = b.versions[i-1].Made
		}
		s := float64(v.Made-since) / 1000
		line.X, line.Y = append(line.X, float64(v.Examples)), append(line.Y, s)
		fig.Rows = append(fig.Rows, []string{numtext.Count(v.Examples), FormatTime(b.zone, v.Made), Span(s)})
	}
	if len(line.X) == 0 {
		return nil
	}
	fig.Says = "Time between consecutive versions."
	if live {
		fig.Says = "Age of the newest trained event when each version was created."
	}
	fig.Says += " Latest: " + Span(line.Y[len(line.Y)-1]) + "."
	size, unit := durationUnit(min(slices.Max(line.Y), yLimitWithoutOutliers(line.Y)))
	for i := range line.Y {
		line.Y[i] /= size
	}
	fig.Plot = &Plot{Lines: []Line{line}, Values: line.X, Unit: unit, Top: yLimitWithoutOutliers(line.Y)}
	b.setXAxisTexts(fig.Plot)
	return fig
}
