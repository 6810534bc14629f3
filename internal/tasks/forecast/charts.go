package forecast

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
)

// Figures returns a chart of actual and forecast values for each series. A page shows one of them at a time. share is
// the share of the labels that the intervals are meant to hold, or 0 if there are none.
func Figures(label string, tracks []evalmetrics.SeriesForecasts, share float64) (figures []chart.Figure) {
	for i := range tracks {
		f := forecastFigure(label, &tracks[i], share)
		f.ID = fmt.Sprintf("forecast-%d", i)
		if len(tracks) > 1 {
			f.Choice = cmp.Or(tracks[i].Name, f.ID)
		}
		if len(tracks) == evalmetrics.MaxTracks {
			f.Says += fmt.Sprintf(" Only the first %d series are drawn; evaluate the rows of another to see it.", evalmetrics.MaxTracks)
		}
		figures = append(figures, f)
	}
	return figures
}

func forecastFigure(label string, track *evalmetrics.SeriesForecasts, share float64) chart.Figure {
	f := chart.Figure{Title: "Forecast of " + label, Says: "Each row was forecast from the labels that were at least the label delay old.", Wide: true}
	if track.Name != "" {
		f.Title += " for " + track.Name
	}
	f.Head = trackHead()
	actual, predicted := chart.Line{Name: "actual", Class: chart.LearnerClass}, chart.Line{Name: "forecast", Class: chart.ServedClass}
	band := chart.Line{Name: chart.FormatPercent(share) + " interval", Class: chart.IntervalClass}
	layout := time.DateOnly
	for _, p := range track.Points {
		if p.Time%series.DayMillis != 0 {
			layout = "2006-01-02 15:04"
		}
	}
	for _, p := range track.Points {
		band.X = append(band.X, days(p.Time))
		actual.Y, predicted.Y = append(actual.Y, p.Actual), append(predicted.Y, p.Forecast)
		band.Y, band.Upper = append(band.Y, p.Low), append(band.Upper, p.High)
		f.Rows = append(f.Rows, []string{time.UnixMilli(p.Time).UTC().Format(layout), chart.Number(p.Actual), chart.Number(p.Forecast), chart.Number(p.Low), chart.Number(p.High)})
	}
	actual.X, predicted.X = band.X, band.X

	f.Key = []chart.Line{actual, predicted}
	f.Plot = &chart.Plot{Lines: f.Key, Values: band.X, FitY: true}
	if share > 0 {
		f.Key, f.Plot.Lines = []chart.Line{actual, predicted, band}, []chart.Line{band, actual, predicted}
	}
	f.Plot.Below = timeAxis(band.X)
	return f
}

func trackHead() []string { return []string{"Time", "Actual", "Forecast", "Low", "High"} }

// timeAxis returns the labels of an axis with the given coordinates, which are days in ascending order.
func timeAxis(x []float64) func(float64) []string {
	return func(days float64) []string {
		at := time.UnixMilli(int64(math.Round(days * float64(series.DayMillis)))).UTC()
		if len(x) > 0 && x[len(x)-1]-x[0] < 10 {
			return []string{at.Format("01-02 15:04")}
		}
		return []string{at.Format(time.DateOnly)}
	}
}
