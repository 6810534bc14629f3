package evalmetrics

import (
	"cmp"
	"math"
	"slices"
)

// A SeriesForecasts holds the newest forecasts of one series, for a chart.
type SeriesForecasts struct {
	Name   string          `json:"name"` // the values of the series' key; empty if the job has one series
	Points []ForecastPoint `json:"points"`
}

// A ForecastPoint is one row of a SeriesForecasts.
type ForecastPoint struct {
	Time     int64   `json:"time"` // local time, as Unix milliseconds of a clock in UTC
	Actual   float64 `json:"actual"`
	Forecast float64 `json:"forecast"`
	// Low and High bound the interval. They equal Forecast if the row has none.
	Low  float64 `json:"low"`
	High float64 `json:"high"`
}

// MaxTracks is the number of series that get a SeriesForecasts: the first that occur.
const MaxTracks = 200

// The tracks share trackPoints points, and each has at most mostPerTrack.
const trackPoints, mostPerTrack = 12_000, 400

// ForecastsBySeries collects a SeriesForecasts for each series. The zero value is empty.
type ForecastsBySeries struct {
	all   []SeriesForecasts
	index map[uint64]int
}

// Add adds a row of the series with the given key. name is called for a series' first row.
func (t *ForecastsBySeries) Add(key uint64, name func() string, p ForecastPoint) {
	at, ok := t.index[key]
	if !ok {
		if len(t.all) == MaxTracks {
			return
		}
		if t.index == nil {
			t.index = map[uint64]int{}
		}
		at = len(t.all)
		t.index[key], t.all = at, append(t.all, SeriesForecasts{Name: name()})
	}
	if math.IsNaN(p.Low) {
		p.Low, p.High = p.Forecast, p.Forecast
	}
	points := append(t.all[at].Points, p)
	if len(points) == 2*mostPerTrack {
		points = slices.Delete(points, 0, mostPerTrack)
	}
	t.all[at].Points = points
}

// Result returns the tracks in the order of their first rows, each in time order.
func (t *ForecastsBySeries) Result() []SeriesForecasts {
	for i := range t.all {
		points := t.all[i].Points
		slices.SortStableFunc(points, func(a, b ForecastPoint) int { return cmp.Compare(a.Time, b.Time) })
		t.all[i].Points = points[max(0, len(points)-min(mostPerTrack, trackPoints/len(t.all))):]
	}
	return t.all
}
