package windowed

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// # Windowed aggregates
//
// Memory is bounded. Old pages are evicted when space runs out. Pipes, replays, replicas and the judge also drop a page some time after it
// has expired. A page's age is measured against the median event time of the last 256 rows, not the wall clock, so eviction is
// reproducible.
//
// Rejected:
//   - Evicting old pages at once. Late rows would lose state for which there is space.
//   - A shared fallback page when space runs out. It would be the busiest key of all.
//
// Limits. A window holds only rows that precede its row in the log. Submit therefore refuses a topic if the windows of its first 65,536
// rows would lack over a quarter of their rows. Rows within time.max_out_of_order do not count as lacking. A job that an earlier release
// started without a merged log keeps its windows per partition, so each of its keys must stay in one partition.

// Plan is a job's windowed aggregates, compiled against a topic's schema. It is immutable and safe for concurrent use.
type Plan struct {
	spec    *tidemill.Spec
	schema  *arrow.Schema           // the topic's schema, followed by the aggregate columns
	base    int                     // number of leading fields in schema that belong to the topic
	time    *feature.Clock          // reads the event times; nil if no window is in event time
	labels  *labelReader            // reads the labels; nil if no window is over the label
	slack   time.Duration           // how late a row may arrive (time.max_out_of_order)
	counts  string                  // describes which rows are counted and by which time column, for comparing plans
	counted *rowFilter              // selects the rows that windows read
	trained *rowFilter              // selects the rows that the job trains on; it differs from counted only with updates.id
	series  *series.SimpleForecasts // nil if the job has no series
	horizon int                     // index of the group that decides whether a row is beyond the label delay (stale_series_rows.go); -1 if there is none
	columns []aggregateColumn
	groups  []aggregateGroup
	tables  []Table
	exact   []exactColumn // the exact windows, whose columns follow the others (exact_plan.go)
	inputs  []exactInput

	readByExpressions colname.Set // the columns and windows that the job's expressions name
}

type aggregateKind uint8

const (
	kindCount aggregateKind = iota
	kindSum
	kindMean
	kindKept // a stored value, such as a minimum; pageSection.keep selects the value
)

// aggregateColumn is one aggregate column of a plan.
type aggregateColumn struct {
	name     string
	kind     aggregateKind
	group    int
	measure  int             // index into the group's measures
	tiles    int64           // number of tiles that the window covers before the row's own
	whole    bool            // whether the column's sum is an integer
	window   int             // index into the group's windows
	rows     int             // window length, if it is measured in rows; the fields measure and window are then unused
	keep     storedValueKind // which value to keep, if the window is measured in rows
	forecast int             // index of the column in seriesColumns, in the group of a job's series
}

// window is a measure over a given number of tiles. Columns share it if they differ only in kind, such as the sum and
// the mean of the same values.
type window struct {
	measure int
	tiles   int64
	summed  bool  // whether any column needs the window's sum
	ahead   int64 // number of tiles that the window covers after the row's own
}

// aggregateGroup is the set of aggregates with the same key columns and tile length. They share pages.
type aggregateGroup struct {
	by       []string
	computed []*expr.Program // the expression of each key in by, or nil for a column of the topic; nil if there are none
	tile     int64           // tile length, in milliseconds
	tiles    int64           // number of tiles in the group's longest window
	ahead    int64           // as in window; only a group that counts ids looks ahead
	horizon  int64           // how long after its end a page is still read, in milliseconds
	seed     uint64
	reads    string // what the pages depend on apart from the seed, for comparing plans (former_meanings.go)
	measures []pageSection
	words    int // number of float32 words per page, excluding the two at its end that hold the expiry time and the owner
	table    int // index into the plan's tables
	columns  []int
	windows  []window
	exact    bool           // whether the key is that of an exact window, and tells apart times within a millisecond
	local    bool           // whether the group's windows are whole days on the wall clock (local_days.go)
	ids      bool           // whether the group counts row ids for dedup
	label    bool           // whether the group's windows aggregate the label
	ring     int            // number of ring slots if the windows are in rows, in which case there are no tiles
	history  *historyLayout // layout of a history group; nil for other groups
	ties     int            // offset of the words that hide rows with equal times (equal_timestamps.go); 0 if there are none
	firsts   int            // offset of the words for the first time of each tile (exact_label_delay.go); 0 if there are none
	series   bool           // whether the group holds the labels of the job's series (series_forecasts.go)
	corrects bool           // whether a row replaces the label of its step, in the group of the series
	skipped  int64          // number of periods before the row at which a seasonal group's windows end (seasonal_aggregates.go); 0 for other groups
	wait     int64          // how long a first record is remembered, in milliseconds (count_first_record_only.go); 0 for other groups
}

// readsPagesBeforeAddingRow reports whether a row reads the group's pages before it is added to one. label_aggregates.go has the steps for such groups.
func (g *aggregateGroup) readsPagesBeforeAddingRow() bool {
	return g.label || g.history != nil || g.wait > 0 || g.isSeasonal()
}

// pageSection is the part of a page for one input column. For each tile it holds the number of values and, if a column
// needs it, their sum.
type pageSection struct {
	column string        // name of the input column; "*" counts rows
	of     *expr.Program // expression that computes the input; nil for a column of the topic
	summed bool
	whole  bool
	at     int // offset of the measure's first word in a page
	keep   storedValueKind
	label  bool // whether the input is the label itself
	nulls  bool // whether null values are kept instead of skipped
	before bool // whether a row reads the measure before it is added, and so is not in its own window

	ordered bool // whether the rows within a tile are ordered by event time (lag_since.go)
}

// Compile checks the windowed aggregates of s against a topic's schema and returns their plan. place maps a path in the
// spec to its file position. If place is nil, errors name the path instead.
func Compile(s *tidemill.Spec, schema *arrow.Schema, place func(path string) tidemill.Place) (*Plan, error) {
	var errs []error
	for _, p := range findProblems(s, schema) {
		e := &tidemill.InputError{What: p.Path + ": " + p.What, Remedy: p.Remedy}
		if place != nil {
			e.Place, e.What = place(p.Path), p.What
		}
		errs = append(errs, e)
	}
	if errs != nil {
		return nil, errors.Join(errs...)
	}
	p := &Plan{spec: s, schema: ExtendSchema(s, schema), base: schema.NumFields(), slack: s.Time.MaxOutOfOrder, series: series.SimpleForecastsOf(s)}
	if NeedsEventTime(s) {
		p.time = feature.NewEventTimeReader(s, schema)
	}
	if KeepsStatePerKey(s) {
		p.counts = fmt.Sprintf("%q %q %q %q %v", s.Time.Column, feature.ComputedColumnExprs(s)[s.Time.Column], s.Time.Zone, s.Where, s.Dedup)
	}
	p.trained = newRowFilter(s, s.Where, schema)
	p.counted = p.trained
	if CountsFirstRecordOnly(s) {
		p.counted = newRowFilter(s, s.Updates.Where, schema)
	}
	p.readByExpressions = columnsReadByExpressions(s)
	found, columns := planPartIndex{}, columnsWithDedup(s)
	for i := range columns {
		if m := &columns[i]; m.Expr == "" && !schema.HasField(m.Name) {
			if err := p.addAggregateColumn(m, s.Stream.Topic, schema, found); err != nil {
				return nil, err
			}
		}
	}
	for i := range p.columns {
		c := &p.columns[i]
		g := &p.groups[c.group]
		g.columns = append(g.columns, i)
		g.tiles = max(g.tiles, c.tiles)
		if g.ring > 0 || g.history != nil || g.series {
			continue
		}
		if c.window = found.indexOf(len(g.windows), "window %d %d %d", c.group, c.measure, c.tiles); c.window == len(g.windows) {
			g.windows = append(g.windows, window{measure: c.measure, tiles: c.tiles, ahead: g.ahead})
		}
		g.windows[c.window].summed = g.windows[c.window].summed || c.kind == kindSum || c.kind == kindMean
	}
	for i := range p.groups {
		if err := p.groups[i].compileKeys(s, schema); err != nil {
			return nil, err
		}
		p.layOutGroupPage(&p.groups[i])
	}
	if CountsFirstRecordOnly(s) && p.Aggregates() {
		p.addFirstRecordGroup()
	}
	p.describeFormerMeanings()
	p.assignTables()
	p.horizon = p.staleCheckGroupIndex()
	return p, nil
}

func columnsReadByExpressions(s *tidemill.Spec) colname.Set {
	var names []string
	for i := range s.Columns {
		if n, err := expr.Parse(s.Columns[i].Expr, s.Stream.Topic); err == nil {
			names = append(names, n.Columns()...)
		}
	}
	return colname.NewSet(names...)
}

// NeedsEventTime reports whether the windows of s need the rows' event time.
func NeedsEventTime(s *tidemill.Spec) bool {
	return anyNeedsEventTime(columnsWithDedup(s)) || s.Remembers() && excludesTiedTimes(s) || CountsFirstRecordOnly(s)
}

func anyNeedsEventTime(columns []tidemill.MemorySpec) bool {
	return slices.ContainsFunc(columns, func(m tidemill.MemorySpec) bool { return m.Expr == "" && m.Rows == 0 })
}

// planPartIndex maps the description of each group, measure and window to its index while a plan is compiled.
type planPartIndex map[string]int

// indexOf returns the index for the formatted description. A description that is not yet in the map gets the index
// given as the first argument.
func (p planPartIndex) indexOf(next int, format string, args ...any) int {
	key := fmt.Sprintf(format, args...)
	if _, ok := p[key]; !ok {
		p[key] = next
	}
	return p[key]
}

// assignTables gives each group its table. Groups of the same kind and page size share a table.
func (p *Plan) assignTables() {
	for i := range p.groups {
		g := &p.groups[i]
		g.horizon = p.lookbackMillis(g) + g.tile + p.slack.Milliseconds()
		if g.local { // local time is less than a day from UTC
			g.horizon += day.Milliseconds()
		}
		name, lasts := fmt.Sprintf("memory.%d", g.words), (pageTiles*g.tile+g.horizon)/hour+1
		switch {
		case g.ids:
			name = idTable
		case g.series:
			name = seriesTable
		case g.wait > 0:
			name = fmt.Sprintf("%s%d", updatesTable, g.words)
		case g.ring > 0 && g.ties > 0:
			name, lasts = fmt.Sprintf("%sring.timed.%d", labelTable, g.ring), ringLasts
		case g.ring > 0:
			name, lasts = fmt.Sprintf("%sring.%d", labelTable, g.ring), ringLasts
		case g.label && g.history != nil:
			name = fmt.Sprintf("%shistory.%d", labelTable, g.words)
		case g.label:
			name = fmt.Sprintf("%s%d", labelTable, g.words)
		case g.history != nil && g.history.ofUser:
			name = fmt.Sprintf("%s%d", userHistoryTable, g.words)
		case g.history != nil:
			name = fmt.Sprintf("history.%d", g.words)
		}
		if p.lookbackMillis(g) == Unbounded.Milliseconds() { // a table is swept only a few times in the life of its longest page
			name += ".unbounded"
		}
		g.table = slices.IndexFunc(p.tables, func(t Table) bool { return t.Name == name })
		if g.table < 0 {
			g.table = len(p.tables)
			p.tables = append(p.tables, Table{Name: name, Dim: g.words + tail})
		}
		t := &p.tables[g.table]
		t.Lasts = max(t.Lasts, lasts)
		if g.history != nil && g.history.ofUser {
			p.addShortHistoryTables(g)
		}
	}
}

// Tables returns the parameter tables that hold the plan's pages.
func (p *Plan) Tables() []Table { return p.tables }

// needsMoments reports whether a count, sum, mean or standard deviation is computed from moments. An expression would show the rounding
// of other tiles: the sum of one value, minus that value, would not be 0.
func (p *Plan) needsMoments(m *tidemill.MemorySpec) bool {
	if m.Stddev != "" || m.ExcludeCurrent {
		return true
	}
	_, isRead := p.readByExpressions.Find(m.Name)
	return isRead && m.Count == "" && !p.spec.Former.RoundedSums
}

// addAggregateColumn adds an aggregate column to the plan, creating its group and measure if needed.
func (p *Plan) addAggregateColumn(m *tidemill.MemorySpec, topic string, schema *arrow.Schema, found planPartIndex) error {
	if m.Exact {
		return p.addExactColumn(m, schema, found)
	}
	c := aggregateColumn{name: m.Name}
	x := m.Measures()[0]
	of, keeps, before := x.Of, keeps[x.Kind], m.ExcludeCurrent || NeverHoldsCurrentRow(x.Kind)
	if keeps == keepNone && p.needsMoments(m) {
		keeps = momentKinds[x.Kind]
	}
	switch {
	case keeps != keepNone:
		c.kind = kindKept
	case x.Kind == tidemill.MeasureSum:
		c.kind = kindSum
	case x.Kind == tidemill.MeasureMean:
		c.kind = kindMean
	}
	label := DependsOnLabel(p.spec, m)
	if label && p.labels == nil {
		var err error
		if p.labels, err = newLabelReader(p.spec, schema); err != nil {
			return err
		}
	}
	if at := slices.Index(seriesColumns(p.spec, p.series), m.Name); at >= 0 {
		p.addForecast(m, at, found)
		return nil
	}
	if historyType(p.spec, m, x, schema) != nil {
		return p.addHistory(m, schema, label)
	}
	if m.Rows > 0 {
		if c.group = found.indexOf(len(p.groups), "ring"); c.group == len(p.groups) {
			p.groups = append(p.groups, aggregateGroup{label: true})
		}
		g := &p.groups[c.group]
		c.rows, c.keep, g.ring = m.Rows, keeps, max(g.ring, m.Rows+int(p.labels.delay.Rows))
		p.columns = append(p.columns, c)
		return nil
	}
	tile := m.Tile
	if tile == 0 {
		tile, _ = DefaultTileLength(m.Within)
	}
	skipped := int64(0)
	if m.Period > 0 {
		tile, skipped = m.Period, seasonalLagPeriods(p.spec, m)
	}
	c.tiles = int64(m.Within/tile) - skipped
	var computed *expr.Program
	x.Known = x.Known || label // skip rows without a label
	itself := aggregatesLabelItself(p.spec, m)
	switch n := ParseArgument(of, topic, schema); {
	case itself:
	case n != nil:
		var err error
		if computed, err = expr.Compile(n, schema, p.spec.Former, p.spec.Time.Zone); err != nil {
			return err
		}
		of = "(" + n.String() + ")" // name the expression canonically: the same for all spellings, and unlike any column name
		c.whole = feature.IsIntegerOrBool(computed.Type.ArrowType())
	default:
		c.whole = of == AllRows || feature.IsIntegerOrBool(schema.Field(schema.FieldIndices(of)[0]).Type)
	}
	ids := m.Name == feature.CopiesColumn && p.spec.Dedup.Column != ""
	local := p.countsLocalDays(m)
	if c.group = found.indexOf(len(p.groups), "group %d %q %v %v %d %v", tile.Milliseconds(), m.By, label, ids, skipped, local); c.group == len(p.groups) {
		p.groups = append(p.groups, aggregateGroup{by: m.By, tile: tile.Milliseconds(), label: label, ids: ids, skipped: skipped, local: local})
	}
	g := &p.groups[c.group]
	if m.Name == feature.CopiesColumn && !p.spec.Former.OnlyLaterRepeats {
		g.ahead = c.tiles
	}
	if c.measure = found.indexOf(len(g.measures), "measure %d %q %d %v %v", c.group, of, keeps, x.Known, before); c.measure == len(g.measures) {
		g.measures = append(g.measures, pageSection{column: of, of: computed, whole: c.whole, keep: keeps, label: itself, nulls: !x.Known, before: before})
	}
	g.measures[c.measure].summed = g.measures[c.measure].summed || c.kind == kindSum || c.kind == kindMean
	p.columns = append(p.columns, c)
	return nil
}

// layOutGroupPage assigns the group's measures their offsets in a page, and computes the group's seed. The seed is a hash of all
// settings that determine the meaning of a page.
func (p *Plan) layOutGroupPage(g *aggregateGroup) {
	what := fmt.Appendf(nil, "%q %d", g.by, g.tile)
	if g.ids {
		what = append(what, " ids"...)
	}
	if g.computed != nil {
		what = fmt.Appendf(what, " computed %q", p.canonicalKeyExpressions(g))
	}
	if g.hasLocalTiles() {
		what = fmt.Appendf(what, " local %q %v", p.spec.Time.Zone, g.series)
	}
	if g.corrects {
		what = append(what, " corrects"...)
	}
	if g.series && p.spec.Series.Anchor != "" {
		what = fmt.Appendf(what, " anchor %q", p.spec.Series.Anchor)
	}
	if g.label {
		what = fmt.Appendf(what, " label %s %d", p.labels.meaning, g.ring)
	}
	if g.ring > 0 {
		g.words = ringHead + 3*g.ring
	}
	if h := g.history; h != nil {
		g.words = historyHead + h.slots*h.width
		what = append(what, h.settingsSignature(p.columns[g.columns[0]].name, p.schema.Field(p.base+g.columns[0]).Type)...)
	}
	for i := range g.measures {
		m := &g.measures[i]
		m.at, m.ordered = g.words, m.keep.excludesCurrentRow() && !g.readsPagesBeforeAddingRow() && !p.spec.Former.LagByPosition
		g.words += pageTiles
		if m.summed {
			g.words += 2 * pageTiles
		}
		g.words += pageTiles * m.wordsPerTile()
		what = fmt.Appendf(what, " %q %v %v", m.column, m.summed, m.whole)
		if m.keep != keepNone {
			what = fmt.Appendf(what, " %d %v", m.keep, m.nulls)
		}
		if m.ordered {
			what = append(what, " ordered"...)
		}
	}
	if g.series {
		g.words += pageNumberWords
	}
	if g.label && g.history == nil && !g.isSeasonal() && excludesTiedTimes(p.spec) {
		g.reserveWordsForTiedTimes()
		what = append(what, " ties"...)
	}
	if p.needsFirstTimes(g) {
		g.reserveWordsForFirstTimes()
		what = append(what, " firsts"...)
	}
	g.seed = xxh3.Hash(what)
}

// Schema returns the topic's schema, extended by the aggregate columns.
func (p *Plan) Schema() *arrow.Schema { return p.schema }

// Made returns the names of the aggregate columns that the plan computes. It omits columns that the topic already has.
func (p *Plan) Made() []string {
	var names []string
	for i := range p.columns {
		names = append(names, p.columns[i].name)
	}
	for i := range p.exact {
		names = append(names, p.exact[i].name)
	}
	return names
}

// lookbackMillis returns how far a group looks back in event time, in milliseconds.
func (p *Plan) lookbackMillis(g *aggregateGroup) int64 {
	if g.wait > 0 {
		return g.wait
	}
	if g.series {
		return p.series.MaxLookback().Milliseconds()
	}
	if g.isSeasonal() { // local time is less than a day from UTC
		return (g.tiles+g.skipped)*g.tile + day.Milliseconds()
	}
	if h := g.history; h != nil {
		return h.within + h.age - h.ties
	}
	if g.label && g.ring == 0 && p.labels.age > 0 {
		return (g.tiles+1)*g.tile + p.labels.age
	}
	return g.tiles * g.tile
}

// Reach returns how far the plan looks back, as text such as "7d" or "50 rows".
func (p *Plan) Reach() string {
	if p.Longest() == 0 {
		return fmt.Sprintf("%d rows", p.RowsBack())
	}
	return Span(p.Longest())
}

// Clock returns the reader of the rows' event times, or nil if the plan needs none.
func (p *Plan) Clock() *feature.Clock { return p.time }

// Timed reports whether the plan needs the rows' event time. It does not if all windows are in rows.
func (p *Plan) Timed() bool { return p.time != nil }

// Longest returns how far the plan looks back in event time.
func (p *Plan) Longest() time.Duration {
	var ms int64
	for i := range p.groups {
		ms = max(ms, p.lookbackMillis(&p.groups[i]))
	}
	return max(time.Duration(ms)*time.Millisecond, p.longestExact())
}

// LongestBounded is like Longest, and ignores the windows without a limit.
func (p *Plan) LongestBounded() time.Duration {
	var most time.Duration
	for i := range p.groups {
		if d := time.Duration(p.lookbackMillis(&p.groups[i])) * time.Millisecond; d < Unbounded {
			most = max(most, d)
		}
	}
	return most
}

// Check returns the rows without a readable time, which cannot be assigned to a window.
func (p *Plan) Check(rows arrow.RecordBatch) []feature.BadRow {
	if len(p.columns)+len(p.exact) == 0 {
		return nil
	}
	var bad []feature.BadRow
	for i, t := range p.Times(nil, rows) {
		if t == feature.NoTime {
			bad = append(bad, feature.BadRow{Row: i, Column: p.time.Column(), Reason: "its time is missing or invalid", Cause: tidemill.BadTime})
		}
	}
	return bad
}

// Times returns each row's time in Unix milliseconds, or feature.NoTime for a row without a time.
func (p *Plan) Times(dst []int64, rows arrow.RecordBatch) []int64 {
	if p.time == nil {
		return dst[:0]
	}
	return p.time.Times(dst, rows)
}
