package backtest

import (
	"cmp"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// seriesBaselines repeat an earlier label of the row's own series. They apply to a regression if some contender has
// series, or keys all its earlier labels in one way.
type seriesBaselines struct {
	reader *windowed.SeriesKeyReader
	known  map[uint64]*arrivedSeriesLabels
	// layout is nil, and season is 0, if the contender has no series with a period.
	layout *series.SimpleForecasts
	clock  *zone.Converter
	season int64
	kept   int64 // number of steps for which a series keeps its labels

	keys   []uint64 // key of each row of the current chunk
	times  []int64  // local time of each
	owner  int      // index of the contender whose forecasts are drawn; -1 if none has series
	tracks evalmetrics.ForecastsBySeries
}

// arrivedSeriesLabels holds the labels of one series that have arrived.
type arrivedSeriesLabels struct {
	last   float32
	recent []labelAtSeriesStep // in time order
}

type labelAtSeriesStep struct {
	step  int64
	label float32
}

// naiveSeasons is the number of seasons that seasonal naive goes back if labels are missing.
const naiveSeasons = 2

// newSeriesBaselines returns nil if the baselines do not apply.
func newSeriesBaselines(r *backtestRun, players []*contenderRun) (*seriesBaselines, error) {
	if players[0].spec.Label.Type != tidemill.Regression {
		return nil, nil
	}
	b := &seriesBaselines{known: map[uint64]*arrivedSeriesLabels{}, owner: slices.IndexFunc(players, func(p *contenderRun) bool { return p.spec.Series.On() })}
	if b.owner >= 0 {
		players = players[b.owner:]
		b.layout = series.SimpleForecastsOf(players[0].spec)
		b.clock, b.season = b.layout.NewTimeZoneConverter(), b.layout.SeasonalNaivePeriod()
		b.kept = naiveSeasons * b.season
	}
	for _, p := range players {
		var err error
		if b.reader, err = windowed.NewSeriesKeyReader(p.spec, r.schema); b.reader != nil || err != nil {
			return b, err
		}
	}
	return nil, nil
}

// hasSeasonalForecast reports whether there is a seasonal naive forecast. b may be nil.
func (b *seriesBaselines) hasSeasonalForecast() bool { return b != nil && b.season > 0 }

// prepareChunk prepares the baselines for the rows of a chunk.
func (b *seriesBaselines) prepareChunk(rows arrow.RecordBatch) (err error) {
	b.keys, b.times, err = b.reader.Read(rows)
	return err
}

// seriesStepAtTime returns the step of a row with the given time, or 0 without seasons.
func (b *seriesBaselines) seriesStepAtTime(ms int64) int64 {
	if !b.hasSeasonalForecast() {
		return 0
	}
	return b.layout.StepAndOriginAt(b.clock, ms).Step
}

// addLabel adds a label that has arrived.
func (b *seriesBaselines) addLabel(key uint64, step int64, label float32) {
	k := b.known[key]
	if k == nil {
		k = &arrivedSeriesLabels{}
		b.known[key] = k
	}
	k.last = label
	if b.hasSeasonalForecast() {
		k.recent = append(k.recent, labelAtSeriesStep{step, label})
		for k.recent[0].step <= step-b.kept {
			k.recent = k.recent[1:]
		}
	}
}

// predict returns the last known label of a series, and its newest known label a whole number of seasons before the
// step. The latter falls back on the former. Both are NaN if the series has no label.
func (b *seriesBaselines) predict(key uint64, step int64) (last, naive float32) {
	k := b.known[key]
	if k == nil {
		return float32(math.NaN()), float32(math.NaN())
	}
	if !b.hasSeasonalForecast() {
		return k.last, k.last
	}
	newest := k.recent[len(k.recent)-1].step
	at := step - max(1, (step-newest+b.season-1)/b.season)*b.season
	for range naiveSeasons {
		i, found := slices.BinarySearchFunc(k.recent, at, func(l labelAtSeriesStep, step int64) int { return cmp.Compare(l.step, step) })
		if found {
			return k.last, k.recent[i].label
		}
		at -= b.season
	}
	return k.last, k.last
}

// trackShare is the share of the labels between the two inner levels of evalmetrics.DefaultQuantileLevels.
const trackShare = 0.8

// addRowToItsSeries adds row i of a chunk to the track of its series.
func (b *seriesBaselines) addRowToItsSeries(c *pastRowChunk, i int, actual float64, a *rowLosses) {
	p := evalmetrics.ForecastPoint{Time: b.times[i], Actual: actual, Forecast: a.forecast, Low: math.NaN()}
	if a.quantiles != nil {
		p.Low, p.High = a.quantiles[1], a.quantiles[2]
	}
	b.tracks.Add(b.keys[i], func() string { return b.reader.Name(c.rows, i) }, p)
}
