package forecast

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

// Baselines repeat an earlier label of the row's own series, in a backtest. They apply to a regression if some
// contender has series, or keys all its earlier labels in one way.
type Baselines struct {
	Drawn int // index of the contender whose forecasts are drawn; -1 if none has series

	reader *windowed.SeriesKeyReader
	known  map[uint64]*arrivedSeriesLabels
	// layout is nil, and season is 0, if the contender has no series with a period.
	layout *series.SimpleForecasts
	clock  *zone.Converter
	season int64
	kept   int64 // number of steps for which a series keeps its labels

	keys   []uint64 // key of each row of the current chunk
	times  []int64  // local time of each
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

// NewBaselines returns the baselines for the contenders of a backtest, or nil if they do not apply.
func NewBaselines(contenders []*tidemill.Spec, schema *arrow.Schema) (_ *Baselines, err error) {
	if contenders[0].Label.Type != tidemill.Regression {
		return nil, nil
	}
	b := &Baselines{known: map[uint64]*arrivedSeriesLabels{}, Drawn: slices.IndexFunc(contenders, func(s *tidemill.Spec) bool { return s.Series.On() })}
	if b.Drawn >= 0 {
		contenders = contenders[b.Drawn:]
		b.layout = series.SimpleForecastsOf(contenders[0])
		b.clock, b.season = b.layout.NewTimeZoneConverter(), b.layout.SeasonalNaivePeriod()
		b.kept = naiveSeasons * b.season
	}
	for _, s := range contenders {
		if b.reader, err = windowed.NewSeriesKeyReader(s, schema); b.reader != nil || err != nil {
			return b, err
		}
	}
	return nil, nil
}

// HasSeasonalForecast reports whether there is a seasonal naive forecast. b may be nil.
func (b *Baselines) HasSeasonalForecast() bool { return b != nil && b.season > 0 }

// PrepareChunk prepares the baselines for the rows of a chunk.
func (b *Baselines) PrepareChunk(rows arrow.RecordBatch) (err error) {
	b.keys, b.times, err = b.reader.Read(rows)
	return err
}

// AddLabel adds a label that has arrived.
func (b *Baselines) AddLabel(key uint64, step int64, label float32) {
	k := b.known[key]
	if k == nil {
		k = &arrivedSeriesLabels{}
		b.known[key] = k
	}
	k.last = label
	if b.HasSeasonalForecast() {
		k.recent = append(k.recent, labelAtSeriesStep{step, label})
		for k.recent[0].step <= step-b.kept {
			k.recent = k.recent[1:]
		}
	}
}

// Predict returns the last known label of a series, and its newest known label a whole number of seasons before the
// step. The latter falls back on the former. Both are NaN if the series has no label.
func (b *Baselines) Predict(key uint64, step int64) (last, naive float32) {
	k := b.known[key]
	if k == nil {
		return float32(math.NaN()), float32(math.NaN())
	}
	if !b.HasSeasonalForecast() {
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

// TrackShare is the share of the labels between the two inner levels of evalmetrics.DefaultQuantileLevels.
const TrackShare = 0.8

// KeyAndStep returns the series of row i of the current chunk, and the step of its time. The step is 0 without seasons.
func (b *Baselines) KeyAndStep(i int, ms int64) (key uint64, step int64) {
	if b.HasSeasonalForecast() {
		step = b.layout.StepAndOriginAt(b.clock, ms).Step
	}
	return b.keys[i], step
}

// AddToTrack adds row i of the current chunk to the track of its series. quantiles is nil, or has the default levels.
func (b *Baselines) AddToTrack(chunk arrow.RecordBatch, i int, actual, forecast float64, quantiles []float64) {
	p := evalmetrics.ForecastPoint{Time: b.times[i], Actual: actual, Forecast: forecast, Low: math.NaN()}
	if quantiles != nil {
		p.Low, p.High = quantiles[1], quantiles[2]
	}
	b.tracks.Add(b.keys[i], func() string { return b.reader.Name(chunk, i) }, p)
}

// AddError adds row i of the current chunk to the sums of its series.
func (b *Baselines) AddError(to *evalmetrics.SeriesErrorSums, chunk arrow.RecordBatch, i int, row evalmetrics.SeriesRow) {
	to.Add(b.keys[i], func() string { return b.reader.Name(chunk, i) }, row)
}

// Tracks returns the tracks of the series.
func (b *Baselines) Tracks() []evalmetrics.SeriesForecasts { return b.tracks.Result() }
