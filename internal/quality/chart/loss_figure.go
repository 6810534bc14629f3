package chart

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// The served loss is averaged into points of at least minPointRows rows, and into about maxPoints points at most.
const (
	minPointRows = 100
	maxPoints    = 150
)

// servedLossLine returns the chart line for the loss of the served predictions. The line ends at the current loss. The
// second result holds the losses from which each point was drawn.
func (b *figureBuilder) servedLossLine() (line Line, points []history.Losses) {
	line = Line{Name: "served predictions", Class: served}
	var total int64
	for _, s := range b.m.Served {
		if _, shown := b.versions.trainedRowsAtTime(s.At / 1000); shown {
			total += s.Rows
		}
	}
	add := func(x float64, l history.Losses) {
		line.X, line.Y, points = append(line.X, x), append(line.Y, b.unit.LossForDisplay(l.Loss)), append(points, l)
	}
	var mean history.Losses
	for _, s := range b.m.Served {
		x, shown := b.versions.trainedRowsAtTime(s.At / 1000)
		if !shown || s.Rows == 0 {
			continue
		}
		mean.Rows, mean.Version = mean.Rows+s.Rows, s.Version
		share := float64(s.Rows) / float64(mean.Rows)
		mean.Loss += share * (s.Loss - mean.Loss)
		mean.Constant += share * (s.Constant - mean.Constant)
		if mean.Rows >= max(minPointRows, total/maxPoints) {
			add(x, mean)
			mean = history.Losses{}
		}
	}
	if now := b.m.Now.Live; now != nil {
		add(float64(b.currentTrainedRows()), *now)
	}
	if s := b.m.Now.Served; len(points) < 2 && s.HasLosses() { // the rows were there before the versions, so no decision has their losses
		end, all := float64(b.currentTrainedRows()), history.Losses{Version: s.Version, Rows: s.Rows, Loss: s.Loss, Constant: s.Baseline}
		line.Name, line.X, line.Y, points = "served loss", nil, nil, nil
		add(max(0, end-float64(s.Rows)), all)
		add(end, all)
	}
	return line, points
}

func (b *figureBuilder) lossFigure(own TaskHistory) *Figure {
	if own != nil {
		fig := own.OverTime(b.m, b.windows)
		if fig != nil {
			b.annotateLossFigure(fig)
		}
		return fig
	}
	servedLine, points := b.servedLossLine()
	training, baseline := Line{Name: "model in training (progressive validation)", Class: learner}, Line{Name: "baseline", Class: constant}
	for _, w := range b.windows {
		if b.m.Label.Type == tidemill.Regression && !b.unit.Regression { // the progressive loss of a regression is the RMSE, which has another unit
			break
		}
		training.X, training.Y = append(training.X, float64(w.Until)), append(training.Y, b.unit.LossForDisplay(w.Loss))
		baseline.X, baseline.Y = append(baseline.X, float64(w.Until)), append(baseline.Y, b.unit.LossForDisplay(w.Constant))
	}
	if len(baseline.X) < min(2, len(points)) { // a short time range may hold too few windows for a line
		baseline.X, baseline.Y = servedLine.X, nil
		for _, p := range points {
			baseline.Y = append(baseline.Y, b.unit.LossForDisplay(p.Constant))
		}
	}
	if len(baseline.X) == 0 {
		return nil
	}
	fig := &Figure{ID: "loss", Title: "Log loss", Wide: true, Plot: &Plot{Top: 2 * slices.Max(baseline.Y)}, Says: b.lossCaption()}
	if other := b.unit.Other; other != "" {
		fig.Title = strings.ToUpper(other[:1]) + other[1:]
	} else if b.unit.Regression {
		fig.Title = strings.TrimSuffix("RMSE of "+b.m.Label.Column, " of ")
	}
	if b.m.Now.HasLateLabels() {
		fig.Title += notAtDelay
	}
	for _, l := range []Line{baseline, training, servedLine} {
		if len(l.X) > 0 {
			fig.Plot.Lines = append(fig.Plot.Lines, l)
		}
	}
	fig.Key = slices.Clone(fig.Plot.Lines)
	slices.Reverse(fig.Key)
	b.annotateLossFigure(fig)
	b.fillLossTable(fig, servedLine, points, training, baseline)
	return fig
}

// annotateLossFigure adds the headline, the marks of versions and changes of the champion, and the times under the axis.
func (b *figureBuilder) annotateLossFigure(fig *Figure) {
	name, text := lossAndBaselineText(b.m)
	fig.Headline = name + " " + text
	for _, v := range b.versions {
		fig.Plot.Marks = append(fig.Plot.Marks, float64(v.Examples))
	}
	if len(fig.Plot.Marks) > 0 {
		fig.Key = append(fig.Key, Line{Name: "versions", Class: "versions"})
	}
	for _, c := range b.m.Changes {
		if x, ok := b.versions.trainedRowsAtTime(c.At); ok {
			fig.Plot.Events = append(fig.Plot.Events, x)
		}
	}
	if len(fig.Plot.Events) > 0 {
		fig.Key = append(fig.Key, Line{Name: "rollback, fallback to the baseline, promotion or takeover", Class: "change"})
	}
	b.setXAxisTexts(fig.Plot)
}

func (b *figureBuilder) lossCaption() string {
	caption := "Each row is predicted before the model is trained on it. Lower is better."
	if s := b.m.Now.Served; s != nil && s.Delay != (tidemill.Delay{}).String() {
		caption += " Unlike the served loss, the lines ignore the label delay."
	}
	if b.restarted {
		caption += fmt.Sprintf(" Training restarted with version %d; earlier versions are not shown.", b.versions[0].Number)
	}
	return caption
}

// lossAndBaselineText returns a model's loss and its baseline as text, and the name of that loss. It prefers the served loss, then the champion's
// latest loss, then the progressive loss. Both results are empty if no rows were scored.
func lossAndBaselineText(m *history.Model) (name, text string) {
	sentence := func(loss, baseline float64, basis string) string {
		u, f := m.LossUnit(), tidemill.Figure{}
		f.SetLosses(u.LossForDisplay(loss), u.LossForDisplay(baseline))
		return fmt.Sprintf("%s %s, baseline %s, %s.", u.Metric(), f.Text, f.BaselineText, basis)
	}
	if a := m.Now.Alerts; a != nil {
		return "Alerts:", a.String() + "."
	}
	if s := m.Now.Served; s != nil {
		return "Served:", s.WithCertainty() + "."
	}
	latest := m.Now.Live
	if n := len(m.Served); latest == nil && n > 0 {
		latest = &m.Served[n-1].Losses
	}
	if latest != nil {
		return "Served:", sentence(latest.Loss, latest.Constant, "on the newest "+numtext.Count(latest.Rows)+" rows")
	}
	if n := len(m.Learned.Windows); n > 0 {
		return "Model in training:", sentence(m.Learned.Windows[n-1].Loss, m.Learned.Windows[n-1].Constant, "by progressive validation on the newest rows")
	}
	return "", ""
}

func versionName(n int64) string {
	if n == 0 {
		return "baseline"
	}
	return fmt.Sprint(n)
}

// fillLossTable fills the table of the loss chart. It has a row for each point of the served loss or, if there is none, for each window of
// progressive validation.
func (b *figureBuilder) fillLossTable(fig *Figure, servedLine Line, points []history.Losses, training, baseline Line) {
	trainingAt := func(x float64) string {
		if len(training.X) == 0 {
			return "–"
		}
		i, _ := slices.BinarySearch(training.X, x)
		return Number(training.Y[min(i, len(training.Y)-1)])
	}
	clocks := b.clocks()
	head := []string{"Rows trained", "Time", "Events up to"}[:1+len(clocks)]
	position := func(x float64) []string {
		row := []string{numtext.Count(int64(x))}
		for _, c := range clocks {
			cell := "–"
			if ms, ok := b.versions.timeAtTrainedRows(x, c.timeOf); ok {
				cell = FormatTime(c.zone, ms)
			}
			row = append(row, cell)
		}
		return row
	}
	if len(points) == 0 {
		fig.Head = append(head, "In training", "Baseline")
		for i, x := range training.X {
			fig.Rows = append(fig.Rows, append(position(x), Number(training.Y[i]), Number(baseline.Y[i])))
		}
		fig.Plot.Values = training.X
		return
	}
	fig.Head = append(head, "Version", "Served", "In training", "Baseline")
	for i, x := range servedLine.X {
		fig.Rows = append(fig.Rows, append(position(x), versionName(points[i].Version), Number(servedLine.Y[i]), trainingAt(x), Number(b.unit.LossForDisplay(points[i].Constant))))
	}
	fig.Plot.Values = servedLine.X
}
