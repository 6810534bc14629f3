package chart

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
)

// ForecastFigures returns a chart of actual and forecast values for each series. A page shows one of them at a time. share is
// the share of the labels that the intervals are meant to hold, or 0 if there are none.
func ForecastFigures(label string, tracks []evalmetrics.SeriesForecasts, share float64) (figures []Figure) {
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

const dayMillis = 24 * 3600 * 1000

func forecastFigure(label string, track *evalmetrics.SeriesForecasts, share float64) Figure {
	f := Figure{Title: "Forecast of " + label, Says: "Each row was forecast from the labels that were at least the label delay old.", Wide: true}
	if track.Name != "" {
		f.Title += " for " + track.Name
	}
	f.Head = []string{"Time", "Actual", "Forecast", "Low", "High"}
	actual, predicted := Line{Name: "actual", Class: learner}, Line{Name: "forecast", Class: served}
	band := Line{Name: formatPercent(share) + " interval", Class: interval}
	layout := time.DateOnly
	for _, p := range track.Points {
		if p.Time%dayMillis != 0 {
			layout = "2006-01-02 15:04"
		}
	}
	for _, p := range track.Points {
		band.X = append(band.X, float64(p.Time)/dayMillis)
		actual.Y, predicted.Y = append(actual.Y, p.Actual), append(predicted.Y, p.Forecast)
		band.Y, band.Upper = append(band.Y, p.Low), append(band.Upper, p.High)
		f.Rows = append(f.Rows, []string{time.UnixMilli(p.Time).UTC().Format(layout), Number(p.Actual), Number(p.Forecast), Number(p.Low), Number(p.High)})
	}
	actual.X, predicted.X = band.X, band.X

	f.Key = []Line{actual, predicted}
	f.Plot = &Plot{Lines: f.Key, Values: band.X, FitY: true}
	if share > 0 {
		f.Key, f.Plot.Lines = []Line{actual, predicted, band}, []Line{band, actual, predicted}
	}
	f.Plot.Below = func(days float64) []string {
		at := time.UnixMilli(int64(math.Round(days * dayMillis))).UTC()
		if len(band.X) > 0 && band.X[len(band.X)-1]-band.X[0] < 10 {
			return []string{at.Format("01-02 15:04")}
		}
		return []string{at.Format(time.DateOnly)}
	}
	return f
}

// IntervalCoverageTableRows returns a row for each interval and each quantile: its name, the share of the labels that it should hold,
// the share that it held, and an interval's mean width.
func IntervalCoverageTableRows(q *evalmetrics.QuantileMetrics) (rows [][]string) {
	for _, in := range q.Intervals {
		rows = append(rows, []string{formatPercent(in.Share) + " interval", formatPercent(in.Share), formatPercent(in.Coverage), Number(in.Width)})
	}
	for _, l := range q.Levels {
		rows = append(rows, []string{fmt.Sprint("up to quantile ", l.Level), formatPercent(l.Level), formatPercent(l.Below), ""})
	}
	return rows
}

// intervalCoverage lists how many labels the prediction intervals held. It returns nil if the model has no quantiles.
func intervalCoverage(q *evalmetrics.QuantileMetrics) *Figure {
	if q == nil {
		return nil
	}
	f := &Figure{ID: "coverage", Title: "Coverage", Says: "The share of the labels in each range. Mean pinball loss " + Number(q.Pinball) + ".", Head: []string{"Range", "Coverage"}}
	for _, row := range IntervalCoverageTableRows(q) {
		f.Rows = append(f.Rows, []string{row[0], row[2]})
	}
	return f
}
