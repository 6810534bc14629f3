package forecast

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Recent lists the series in the newest labelled rows of a job's topic. It is immutable, and holds only memory of the Go
// heap.
type Recent struct {
	spec   *tidemill.Spec
	schema *arrow.Schema
	layout *series.SimpleForecasts
	plan   *windowed.Plan
	// keyColumns are the topic's columns that the key reads, and otherInputs the model's inputs that are neither key nor time.
	keyColumns, otherInputs []string

	series   []*recentSeries   // in the order of their keys
	lastRows arrow.RecordBatch // the last labelled row of each series
	steps    map[int64]stepTime
	newest   int64           // the step of the newest label
	varying  map[string]bool // the other inputs that change within some series
	differ   map[string]bool // the other inputs that differ between some series
	whole    bool            // whether the whole topic was read
}

type recentSeries struct {
	key    uint64
	name   string
	last   labelPoint
	row    rows.RowRef  // the row of the last label, while the topic is read
	values []uint64     // a hash of each other input in the series' first row
	labels []labelPoint // in time order; nil without RecentOptions.Labels
}

type labelPoint struct {
	step, local int64
	label       float64
}

// stepTime is the time of the first labelled row of a step.
type stepTime struct {
	local int64
	texts []string // the values of the time's columns
}

// RecentOptions are the options of ReadRecent.
type RecentOptions struct {
	Inputs []string // the columns that a request to the model must have
	Labels bool     // keep the recent labels of each series, for a chart
}

const (
	readBatchRows = 8192
	// A chart shows the labels of chartSpans long spans, but at most mostChartSteps.
	chartSpans, mostChartSteps = 3, 400
)

// ReadRecent reads the series of a job from its topic. It reads only the newest rows of a large partition that is in time
// order.
func ReadRecent(ctx context.Context, topic *follow.JobTopic, s *tidemill.Spec, o RecentOptions) (*Recent, error) {
	plan, err := windowed.Compile(s, topic.Info.Schema, nil)
	if err != nil {
		return nil, err
	}
	layout := series.SimpleForecastsOf(s)
	long := layout.LongWindowSteps()
	lookback := (max(chartSpans*long, gapSeasons*layout.SeasonalNaivePeriod()) + 1) * layout.StepMillis()
	probes, err := probeTimes(ctx, topic, topic.EventTimeReader(plan), long*layout.StepMillis())
	if err != nil {
		return nil, err
	}

	// The newest label may be older than the newest row, so the first pass can begin too late.
	back := 2*series.DayMillis + lookback
	from, upTo := probes.cutBefore(probes.newest()-back), int64(math.MaxInt64)
	for {
		r := &Recent{spec: s, schema: topic.Info.Schema, layout: layout, plan: plan, whole: slices.Equal(from, topic.Info.First)}
		err := r.read(ctx, topic, from, upTo, lookback, o)
		if err != nil {
			return nil, err
		}
		if len(r.series) == 0 && r.whole {
			return nil, tidemill.Invalid("topic %s has no labelled row of model %s", "append the history of the series first", topic.Info.Name, s.Model)
		}
		if len(r.series) == 0 {
			back *= 2
			from = probes.cutBefore(probes.newest() - back)
			continue
		}
		last := r.newest
		r.newest = r.newestPlausibleStep(time.Now())
		needed := probes.cutBefore(r.steps[r.newest].local - series.DayMillis - lookback)
		if r.newest == last && needed.Rows() >= from.Rows() {
			return r, nil
		}
		if r.newest != last {
			upTo = r.newest
		}
		if needed.Rows() < from.Rows() {
			from = needed
		}
	}
}

// newestPlausibleStep returns the newest step with a label. As in serving, a lone step in the future does not count.
func (r *Recent) newestPlausibleStep(now time.Time) int64 {
	steps := slices.Sorted(maps.Keys(r.steps))
	at := len(steps) - 1
	for at > 0 && steps[at]-steps[at-1] > r.layout.LongWindowSteps() && r.steps[steps[at]].local > now.UnixMilli()+series.DayMillis {
		at--
	}
	return steps[at]
}

// recentReader holds the state of one pass over a topic.
type recentReader struct {
	*Recent
	upTo       int64 // later steps are ignored
	chartSteps int64 // the number of steps for which a series keeps its labels
	keys       *windowed.SeriesKeyReader
	labels     *feature.LabelReader
	hasher     feature.Reader
	byKey      map[uint64]*recentSeries

	columns  []string            // the columns of kept, in alphabetical order
	kept     []arrow.RecordBatch // the rows to which the series refer, and rows that they have replaced
	keptRows int
}

// read fills r from the rows between a cut and the end of the topic. The whole topic includes the last lookback milliseconds of the
// job's history.
func (r *Recent) read(ctx context.Context, topic *follow.JobTopic, from tidemill.Cut, upTo, lookback int64, o RecentOptions) (err error) {
	w := &recentReader{Recent: r, upTo: upTo, byKey: map[uint64]*recentSeries{}}
	if o.Labels {
		w.chartSteps = min(chartSpans*r.layout.LongWindowSteps(), mostChartSteps)
	}
	if w.keys, err = windowed.NewSeriesKeyReader(r.spec, r.schema); err != nil {
		return err
	}
	if w.labels, err = feature.NewLabelReader(r.spec, r.schema); err != nil {
		return err
	}
	w.chooseColumns(o.Inputs)
	r.steps, r.varying, r.differ = map[int64]stepTime{}, map[string]bool{}, map[string]bool{}

	if r.whole && topic.HasHistory() {
		if _, err := topic.ScanHistory(ctx, r.plan, r.spec.Stream.History.Until-lookback, 0, w.add); err != nil {
			return err
		}
	}
	for piece, err := range topic.Cursor(from, false).Read(ctx, topic.Info.Next, readBatchRows) {
		if err == nil && piece.Rows.NumRows() > 0 {
			err = w.add(piece.Rows)
		}
		if err != nil {
			return err
		}
	}
	return w.finish()
}

// chooseColumns sorts the model's inputs into time, key and others.
func (w *recentReader) chooseColumns(inputs []string) {
	for _, f := range w.plan.TimeFields() {
		w.columns = append(w.columns, f.Name)
	}
	take := func(names []string) (taken []string) {
		for _, name := range names {
			if !slices.Contains(w.columns, name) && w.schema.HasField(name) {
				taken = append(taken, name)
				w.columns = append(w.columns, name)
			}
		}
		return taken
	}
	w.keyColumns = take(windowed.KeyColumns(w.spec, w.spec.Series.By, w.schema))
	w.otherInputs = take(inputs)
	slices.Sort(w.columns)
}

// add adds the labelled rows of a batch that the job's windows read.
func (w *recentReader) add(all arrow.RecordBatch) error {
	batch := feature.DropRows(all, w.plan.RowsSkippedByWindows(all))
	defer batch.Release()
	if batch.NumRows() == 0 {
		return nil
	}
	labels, _, err := w.labels.Read(batch)
	if err != nil {
		return err
	}
	keys, local, err := w.keys.Read(batch)
	if err != nil {
		return err
	}
	values, err := w.hashOtherInputs(batch)
	if err != nil {
		return err
	}

	clock := w.layout.NewTimeZoneConverter()
	lastRow := map[*recentSeries]int{}
	for i, ms := range w.plan.Times(nil, batch) {
		p := labelPoint{w.layout.StepAndOriginAt(clock, ms).Step, local[i], labels[i]}
		if math.IsNaN(p.label) || p.step > w.upTo {
			continue
		}
		w.addStep(batch, i, p)
		s := w.seriesOfRow(keys[i], values, i)
		if p.step >= s.last.step {
			s.last = p
			lastRow[s] = i
		}
		if w.chartSteps > 0 {
			s.addLabel(p, w.chartSteps)
		}
	}
	return w.keepRows(batch, lastRow)
}

// hashOtherInputs returns a hash of each value of each other input. Lists have no hash, and count as varying.
func (w *recentReader) hashOtherInputs(batch arrow.RecordBatch) ([][]uint64, error) {
	values := make([][]uint64, len(w.otherInputs))
	for k, name := range w.otherInputs {
		values[k] = make([]uint64, batch.NumRows())
		col := columnNamed(batch, name)
		if !feature.Keyed(col.DataType()) {
			w.varying[name] = true
		}
		if w.varying[name] {
			continue
		}
		if err := w.hasher.Keys(values[k], 0, col); err != nil {
			return nil, err
		}
	}
	return values, nil
}

func (w *recentReader) addStep(batch arrow.RecordBatch, i int, p labelPoint) {
	if _, known := w.steps[p.step]; known {
		return
	}
	if len(w.steps) == 0 || p.step > w.newest {
		w.newest = p.step
	}
	at := stepTime{local: p.local}
	for _, f := range w.plan.TimeFields() {
		at.texts = append(at.texts, strings.Clone(rows.ValueText(columnNamed(batch, f.Name), i)))
	}
	w.steps[p.step] = at
}

// seriesOfRow returns the series of row i, and compares the row's other inputs with those of earlier rows.
func (w *recentReader) seriesOfRow(key uint64, values [][]uint64, i int) *recentSeries {
	s := w.byKey[key]
	if s == nil {
		s = &recentSeries{key: key, last: labelPoint{step: math.MinInt64}}
		w.byKey[key] = s
		w.series = append(w.series, s)
		for k, name := range w.otherInputs {
			s.values = append(s.values, values[k][i])
			if s.values[k] != w.series[0].values[k] {
				w.differ[name] = true
			}
		}
	}
	for k, name := range w.otherInputs {
		if s.values[k] != values[k][i] && !w.varying[name] {
			w.varying[name] = true
		}
	}
	return s
}

// addLabel adds a label, or replaces that of the same step. It keeps the given number of steps.
func (s *recentSeries) addLabel(p labelPoint, steps int64) {
	at, found := slices.BinarySearchFunc(s.labels, p.step, func(l labelPoint, step int64) int { return cmp.Compare(l.step, step) })
	if found {
		s.labels[at] = p
	} else {
		s.labels = slices.Insert(s.labels, at, p)
	}
	for s.labels[0].step <= s.last.step-steps {
		s.labels = s.labels[1:]
	}
}

// keepRows copies the rows of a batch that are now the last of their series.
func (w *recentReader) keepRows(batch arrow.RecordBatch, lastRow map[*recentSeries]int) error {
	if len(lastRow) == 0 {
		return nil
	}
	var refs []rows.RowRef
	for s, i := range lastRow {
		s.row = rowRef(len(w.kept), len(refs))
		refs = append(refs, rowRef(0, i))
	}
	part, err := rows.GatherColumns([]arrow.RecordBatch{batch}, refs, rows.Columns{Only: w.columns}, nil)
	if err != nil {
		return err
	}
	w.kept = append(w.kept, part)
	w.keptRows += len(refs)
	if w.keptRows > 2*len(w.series) {
		return w.compact()
	}
	return nil
}

// compact leaves one batch in w.kept, with one row for each series.
func (w *recentReader) compact() (err error) {
	refs := make([]rows.RowRef, len(w.series))
	for i, s := range w.series {
		refs[i] = s.row
		s.row = rowRef(0, i)
	}
	w.lastRows, err = rows.GatherFromBatches(w.kept, refs, nil)
	w.kept, w.keptRows = []arrow.RecordBatch{w.lastRows}, len(refs)
	return err
}

// finish names the series, and sorts them by their keys. Numbers are compared by value.
func (w *recentReader) finish() error {
	if len(w.series) == 0 {
		return nil
	}
	if err := w.compact(); err != nil {
		return err
	}
	type keyPart struct {
		number float64
		text   string
	}
	parts := make([][]keyPart, len(w.series))
	for i, s := range w.series {
		s.name = w.keys.Name(w.lastRows, i)
		for _, name := range w.keyColumns {
			text := strings.Clone(rows.ValueText(columnNamed(w.lastRows, name), i))
			number, _ := strconv.ParseFloat(text, 64) // other text counts as 0
			parts[i] = append(parts[i], keyPart{number, text})
		}
	}
	slices.SortFunc(w.series, func(a, b *recentSeries) int {
		return slices.CompareFunc(parts[a.row.Row], parts[b.row.Row], func(x, y keyPart) int {
			return cmp.Or(cmp.Compare(x.number, y.number), cmp.Compare(x.text, y.text))
		})
	})
	return w.compact()
}

func rowRef(batch, row int) rows.RowRef {
	return rows.RowRef{Batch: int32(batch), Row: int32(row)}
}

// columnNamed returns a column that the batch is known to have.
func columnNamed(batch arrow.RecordBatch, name string) arrow.Array {
	return batch.Column(batch.Schema().FieldIndices(name)[0])
}
