package forecast

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
)

// mostFound is the number of series that a search draws.
const mostFound = 8

// A Predictor returns the forecasts of rows, and then the values of each named output. A missing value is NaN.
type Predictor func(rows arrow.RecordBatch, outputs []string) ([][]float64, error)

// Search returns a sentence on the series whose keys match the typed text, and a chart for each of the best matches. A chart
// has the recent labels, the forecasts up to the horizon or the reason why there are none, and the earlier forecasts in
// the series' track, if tracks has one. r must have been read with RecentOptions.Labels.
func (r *Recent) Search(typed string, ask Predictor, tracks []evalmetrics.SeriesForecasts) (summary string, figures []chart.Figure) {
	found, c := r.find(typed), r.newCalendar()
	for _, s := range found[:min(len(found), mostFound)] {
		var earlier []evalmetrics.ForecastPoint
		if at := slices.IndexFunc(tracks, func(t evalmetrics.SeriesForecasts) bool { return t.Name == s.name }); at >= 0 {
			earlier = tracks[at].Points
		}
		future, says := c.forecastToHorizon(s, ask)
		f := r.futureFigure(s, earlier, future)
		f.Says = says
		if len(found) > 1 {
			f.Choice = s.name
		}
		figures = append(figures, f)
	}
	if len(found) < len(r.series) {
		summary = fmt.Sprintf("Found %s of %s series.", count(len(found)), count(len(r.series)))
	} else if len(found) > mostFound {
		summary = fmt.Sprintf("There are %s series.", count(len(found)))
	}
	if len(found) > mostFound {
		summary += fmt.Sprintf(" The first %d are listed; type a part of a key to find another.", mostFound)
	}
	return summary, figures
}

// find returns the series whose names contain all typed words, regardless of case. Names that have the words in a row come
// first, and then those that have them as whole words.
func (r *Recent) find(typed string) []*recentSeries {
	words := searchWords(typed)
	if len(words) == 0 {
		return r.series
	}
	phrase := " " + strings.Join(words, " ") + " "
	var inRow, whole, partial []*recentSeries
	for _, s := range r.series {
		name := " " + strings.Join(searchWords(s.name), " ") + " "
		lacksWord := func(margin string) bool {
			return slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(name, margin+w+margin) })
		}
		switch {
		case lacksWord(""):
		case strings.Contains(name, phrase):
			inRow = append(inRow, s)
		case !lacksWord(" "):
			whole = append(whole, s)
		default:
			partial = append(partial, s)
		}
	}
	return slices.Concat(inRow, whole, partial)
}

func searchWords(text string) []string {
	return strings.FieldsFunc(strings.ToLower(text), func(c rune) bool { return unicode.IsSpace(c) || c == ',' || c == '=' })
}

// forecastToHorizon returns the forecasts of a series and a caption for them. If there are none, the caption says why.
func (c *calendar) forecastToHorizon(s *recentSeries, ask Predictor) (points []evalmetrics.ForecastPoint, caption string) {
	steps := c.stepsInHorizon(mostChartSteps)
	if !c.isLive(s) {
		return nil, "The future is not drawn, because the series has had no label since " + c.format(s.last.local) + "."
	}
	if planned := c.plannedColumns(); planned != nil {
		return nil, fmt.Sprintf("The future is not drawn, because the model reads planned columns: %s. To forecast with them, run: tidemill predict %s --next %d --file PLAN",
			strings.Join(planned, ", "), c.spec.Model, len(steps))
	}
	var values [][]float64
	bounds, _ := predict.QuantileOutputNames(defaultLevels(c.spec)) // the default levels are valid
	f, err := c.newFuture([]*recentSeries{s}, steps, nil)
	if err == nil {
		values, err = ask(f.Rows, bounds)
	}
	if err != nil {
		return nil, "The future is not drawn: " + err.Error() + "."
	}
	for i, local := range f.locals {
		p := evalmetrics.ForecastPoint{Time: local, Forecast: values[0][i], Low: values[0][i], High: values[0][i]}
		if len(values) == 3 && values[1][i] <= values[2][i] {
			p.Low, p.High = values[1][i], values[2][i]
		}
		points = append(points, p)
	}
	return points, "The serving model's forecasts up to " + c.format(f.locals[len(f.locals)-1]) + " follow the recent labels."
}

// futureFigure draws a series' labels, the earlier forecasts of the same period, and the forecasts of its future.
func (r *Recent) futureFigure(s *recentSeries, earlier, future []evalmetrics.ForecastPoint) chart.Figure {
	f := chart.Figure{ID: "future-" + s.name, Title: "Forecast of " + r.spec.Label.Column, Wide: true, Head: trackHead()}
	if s.name != "" {
		f.Title += " for " + s.name
	}
	table := map[int64][]string{}
	row := func(local int64) []string {
		if table[local] == nil {
			table[local] = []string{r.format(local), "–", "–", "–", "–"}
		}
		return table[local]
	}
	actual := chart.Line{Name: "actual", Class: chart.LearnerClass}
	for _, p := range s.labels {
		actual.X, actual.Y = append(actual.X, days(p.local)), append(actual.Y, p.label)
		row(p.local)[1] = chart.Number(p.label)
	}
	f.Key = []chart.Line{actual}

	earlier = slices.DeleteFunc(slices.Clone(earlier), func(p evalmetrics.ForecastPoint) bool { return p.Time < s.labels[0].local })
	lines := []chart.Line{{Name: "earlier forecast", Class: chart.ConstantClass}, {Name: "forecast", Class: chart.ServedClass}}
	var bands []chart.Line
	for k, points := range [][]evalmetrics.ForecastPoint{earlier, future} {
		line, band := lines[k], chart.Line{Name: chart.FormatPercent(TrackShare) + " interval", Class: chart.IntervalClass}
		for _, p := range points {
			line.X, line.Y = append(line.X, days(p.Time)), append(line.Y, p.Forecast)
			band.X, band.Y, band.Upper = line.X, append(band.Y, p.Low), append(band.Upper, p.High)
			copy(row(p.Time)[2:], []string{chart.Number(p.Forecast), chart.Number(p.Low), chart.Number(p.High)})
		}
		if len(points) == 1 { // a band through one point would have no area
			half := days(r.layout.StepMillis()) / 2
			band.X, band.Y, band.Upper = []float64{line.X[0] - half, line.X[0] + half}, slices.Repeat(band.Y, 2), slices.Repeat(band.Upper, 2)
		}
		if len(points) > 0 {
			f.Key = append(f.Key, line)
		}
		if !slices.Equal(band.Y, band.Upper) {
			bands = append(bands, band)
		}
	}

	f.Plot = &chart.Plot{Lines: slices.Concat(bands, f.Key), FitY: true}
	f.Key = append(f.Key, bands[:min(1, len(bands))]...)
	for _, local := range slices.Sorted(maps.Keys(table)) {
		f.Rows, f.Plot.Values = append(f.Rows, table[local]), append(f.Plot.Values, days(local))
	}
	f.Plot.Below = timeAxis(f.Plot.Values)
	return f
}

// days returns the X coordinate of a local time.
func days(local int64) float64 { return float64(local) / float64(series.DayMillis) }
