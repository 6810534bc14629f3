package windowed

import (
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// In training, a row's windows over the label end label.delay before it. A row that lies further than that after the
// newest label reads older labels than the model expects. Such a row is stale. One group decides it: that of the series,
// or else the window over the label with the finest tiles.

// staleCheckGroupIndex returns the index of the group that decides whether a row is stale, or -1.
func (p *Plan) staleCheckGroupIndex() int {
	found := -1
	for k := range p.groups {
		switch g := &p.groups[k]; {
		case g.series:
			return k
		case !g.label || g.ring > 0 || g.history != nil || g.isSeasonal() || p.labels.age == 0:
		case found < 0 || g.tile < p.groups[found].tile:
			found = k
		}
	}
	return found
}

// labelledTiles holds the newest tiles that have a label, in ascending order.
type labelledTiles []int64

// mostLabelled is the number of tiles in a labelledTiles: more than two weeks of half hours.
const mostLabelled = 1024

func (l labelledTiles) has(tile int64) bool {
	_, found := slices.BinarySearch(l, tile)
	return found
}

// endOfSeasonalGap returns the last step of the regular gap that follows a step with a label, or that step itself. A gap is
// regular if the last two seasons had it too, as a weekend is in series of working days. No label is missing there.
func (l labelledTiles) endOfSeasonalGap(step, season int64) int64 {
	for end := step + season - 1; step < end; step++ {
		if next := step + 1; next-2*season < l[0] || l.has(next-season) || l.has(next-2*season) {
			break
		}
	}
	return step
}

func (l *labelledTiles) add(tile int64) {
	at, found := slices.BinarySearch(*l, tile)
	if found || (at == 0 && len(*l) == mostLabelled) {
		return
	}
	*l = slices.Insert(*l, at, tile)
	if len(*l) > mostLabelled {
		*l = (*l)[1:]
	}
}

// addFromSeriesPage adds the steps that have a label in a page of the series.
func (l *labelledTiles) addFromSeriesPage(page []float32) {
	bits, _ := readStoredValue(pageNumberField(page))
	for tile, count := range page[:pageTiles] {
		if count > 0 {
			l.add(int64(bits)*pageTiles + int64(tile)) //nolint:gosec // the bits are those of an int64
		}
	}
}

// noLabel is the newest tile of a log without labels.
const noLabel = math.MinInt64 / 2

// newestLabelledTile returns the newest tile up to which m has labels. It ignores those after the tile upTo.
func (p *Plan) newestLabelledTile(m *Pages, upTo int64) int64 {
	g := &p.groups[p.horizon]
	near, season := g.tiles, int64(0)
	if g.series {
		near, season = p.series.LongWindowSteps(), p.series.SeasonalNaivePeriod()
	}
	n, _ := slices.BinarySearch(m.labelled, upTo+1)
	if n == 0 && len(m.labelled) == mostLabelled { // such old labels are no longer listed
		return upTo
	}
	for at, tile := range slices.Backward(m.labelled[:n]) {
		// A lone tile in the future is ignored, because one wrong time would make every row look answerable.
		if at == 0 || tile-m.labelled[at-1] <= near || tile <= floorDiv(time.Now().Add(day).UnixMilli(), g.tile) {
			return m.labelled.endOfSeasonalGap(tile, season)
		}
	}
	return noLabel
}

// everyLabel is the value of newestLabelledTile's argument upTo for a request.
const everyLabel = math.MaxInt64 / 2

// markStaleAndRecordLabel records whether row i of the log is stale, and then that its label is known.
func (p *Plan) markStaleAndRecordLabel(m *Pages, i int, x labelPageSpan) {
	r := &m.groups[p.horizon]
	labelled := isNumber(r.labels[i])
	switch {
	case !p.groups[p.horizon].series:
	case !labelled:
		p.markRowIfStale(&m.batchState, i, x, p.newestLabelledTile(m, everyLabel))
	case !m.LabelledAreFresh: // the row was forecast before any label after its origin had arrived
		p.markRowIfStale(&m.batchState, i, x, p.newestLabelledTile(m, x.tile))
	}
	if labelled && !r.isDuplicateOrUpdate(i) {
		m.labelled.add(x.currentRowTile())
	}
}

// StaleStepsColumnName returns the name of the column that a job with series has for stale rows. It holds the number of steps
// by which a row's origin is later than the newest label: 0 unless the row is stale, and null if there is no label. Only
// Batch and Look compute it. It is not an input of the model.
func StaleStepsColumnName(s *tidemill.Spec) string { return s.Label.Column + task.StaleStepsSuffix }

// markRowIfStale records whether row i, which reads the span x, is stale. Events have no grid, so their newest label is
// always somewhat old; a job without series allows a quarter of its delay for that.
func (p *Plan) markRowIfStale(m *batchState, i int, x labelPageSpan, newest int64) {
	g := &p.groups[p.horizon]
	if !g.series {
		newest += max(1, p.labels.age/4/g.tile)
	}
	if x.tile <= newest {
		return
	}
	m.Stale++
	if c := g.columns[len(g.columns)-1]; g.series && p.columns[c].forecast == len(p.series.ColumnNames()) {
		m.outputs[c].valid[i], m.outputs[c].real[i] = newest != noLabel, float64(x.tile-newest)
	}
}

// StaleSeriesRowMask reports for each row whether it is stale. It returns nil if the job has no series, or rows lacks StaleStepsColumnName.
func StaleSeriesRowMask(s *tidemill.Spec, rows arrow.RecordBatch) []bool {
	beyond := staleStepsColumn(s, rows)
	if beyond == nil {
		return nil
	}
	stale := make([]bool, beyond.Len())
	for i := range stale {
		stale[i] = beyond.IsNull(i) || beyond.Value(i) != 0
	}
	return stale
}

func staleStepsColumn(s *tidemill.Spec, rows arrow.RecordBatch) *array.Float64 {
	if !task.Horizon.In(s) {
		return nil
	}
	for _, at := range rows.Schema().FieldIndices(StaleStepsColumnName(s)) {
		beyond, _ := rows.Column(at).(*array.Float64)
		return beyond
	}
	return nil
}

// StaleRowError returns the error for the first stale row of a request, or nil if it has none. now is the time of a row that
// has none, in Unix milliseconds. p may be nil.
func (p *Plan) StaleRowError(rows arrow.RecordBatch, model string, now int64) error {
	if p == nil {
		return nil
	}
	i := slices.Index(StaleSeriesRowMask(p.spec, rows), true)
	if i < 0 {
		return nil
	}
	const stale = "forecast beyond the horizon with predict --stale, stale=True in Python, or the request's parameter stale"
	beyond := staleStepsColumn(p.spec, rows)
	if beyond.IsNull(i) {
		return tidemill.Invalid("%s forecasts from the labels of its series, and none is known", "supply the labelled rows first, or "+stale, model)
	}
	if times := p.Times(nil, rows); len(times) > i && times[i] != feature.NoTime {
		now = times[i]
	}
	clock := p.series.NewTimeZoneConverter()
	last := p.series.LastForecastTime(clock, now, p.series.StepAndOriginAt(clock, now).Origin-int64(beyond.Value(i)))
	return tidemill.Invalid("%s forecasts up to %s, which is %s after its newest label, and a row is for %s",
		"append the newer labels, raise label.delay to forecast further, or "+stale,
		model, p.series.Format(last), tidemill.Span{Time: p.spec.Label.Delay.Time}, p.series.Format(time.UnixMilli(series.GridOf(&p.spec.Series).NominalLocal(clock, now)).UTC()))
}
