package windowed

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// Windows over the label differ from other windows in two ways. First, a row reads them before its own label is added.
// Second, they end label.delay before the row, so the pages that a row reads need not include the page that it is added
// to.
//
// A window in event time uses tiles, and ends with the newest tile that is entirely older than the delay, or with
// the first time of the next (exact_label_delay.go). All windows in rows share one page, a ring of the last labels (last_labels_ring.go).
//
// Without a delay, a row must not read the labels of rows with its own time (equal_timestamps.go).
//
// A history (history.go) is also read before the current row is added to it. All histories therefore use the functions
// in this file, whether or not they read the label.
//
// # Windows hold only what a client knows
//
// A window over the label ends with the row before if label.delay is 0, and with the newest tile that is entirely older than the delay
// plus time.max_out_of_order if it is a duration. With forever it is empty. A column that the label alone depends on cannot be a key. A
// class counts as its position in label.classes. In a window in rows, the last row of a request gets the newest label in the topic, and
// each row before it a label that is one row older. That equals training if a client asks for one row at a time, or for a whole
// delay's rows at once.
//
// Ties. The items of one page are predicted in one request, before any has a label. They therefore do not see each other's labels
// (equal_timestamps.go). If rows with other times lie between two tied rows in the log, the later one gets their tile empty.
//
// The label's sources. A window over a column that the label is computed from would hold the row's own label. It is treated as a window
// over the label.
//
// Updates. The request for a row is made at its first record. That record's aggregates are stored by id, and the record that brings the
// label gets them (count_first_record_only.go).
//
// Empty texts. Files store them as null, and other entrances do not. Readers convert them, so that stored rows stay as they were sent.
//
// Local times. A column holds either local times or instants. One function (zone/time_column.go) converts a time of the other kind.

// DependsOnLabel reports whether a column of s is a window over the label, or over a column that the label is computed
// from. Such a window holds only rows whose labels have arrived.
func DependsOnLabel(s *tidemill.Spec, m *tidemill.MemorySpec) bool {
	if m.Recent != "" {
		return readsLabel(s, m.Recent)
	}
	return aggregatesLabelItself(s, m) || !s.Former.VisibleLabelSources && readsLabelSource(s, m)
}

// aggregatesLabelItself reports whether a column of s aggregates the label itself. A history never does, because it keeps the
// column's values as they are.
func aggregatesLabelItself(s *tidemill.Spec, m *tidemill.MemorySpec) bool {
	return m.Recent == "" && s.Label.Column != "" && slices.ContainsFunc(m.Measures(), func(x tidemill.Measure) bool { return x.Of == s.Label.Column })
}

// readsLabelSource reports whether a windowed column other than a history reads a column that the label is computed
// from.
func readsLabelSource(s *tidemill.Spec, m *tidemill.MemorySpec) bool {
	return m.Recent == "" && !aggregatesLabelItself(s, m) && slices.ContainsFunc(m.Measures(), func(x tidemill.Measure) bool { return x.Of != AllRows && readsLabel(s, x.Of) })
}

// LabelSourceColumns returns the label's column and, if the job computes the label, the columns that it is computed from.
// A graph's further labels and their columns follow.
func LabelSourceColumns(s *tidemill.Spec) []string {
	var sources []string
	for _, label := range s.LabelColumns() {
		sources = append(sources, columnAndItsSources(s, label)...)
	}
	return sources
}

// columnAndItsSources returns the named column and, if the job computes it, the columns that it is computed from.
func columnAndItsSources(s *tidemill.Spec, name string) []string {
	sources := []string{name}
	for i := range s.Columns {
		if m := &s.Columns[i]; m.Expr != "" && m.Name == name {
			sources = append(sources, expr.ReferencedColumns(m.Expr)...)
		}
	}
	return sources
}

// IsSoleLabelSource reports whether one of the job's labels is computed from the named column alone. A further label counts as
// computed from its own column.
func IsSoleLabelSource(s *tidemill.Spec, column string) bool {
	for i, label := range s.LabelColumns() {
		sources := slices.CompactFunc(columnAndItsSources(s, label)[1:], strings.EqualFold)
		if (len(sources) == 1 && strings.EqualFold(sources[0], column)) || (i > 0 && strings.EqualFold(label, column)) {
			return true
		}
	}
	return false
}

// readsLabel reports whether a column or an expression reads the label, or a column that the label is computed from.
func readsLabel(s *tidemill.Spec, of string) bool {
	names := []string{of}
	if n := ParseArgument(of, s.Stream.Topic, nil); n != nil {
		names = append(names, n.Columns()...)
	}
	sources := LabelSourceColumns(s)
	if len(sources) > 1 && !s.Former.VisibleLabelSources { // an expression may spell a column in another case
		columns := colname.NewSet(sources[1:]...)
		if slices.ContainsFunc(names, func(name string) bool { _, found := columns.Find(name); return found }) {
			return true
		}
	}
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(sources, name) })
}

// labelReader is the part of a plan that reads the label.
type labelReader struct {
	truth   *feature.LabelReader
	sources []string // the topic's columns from which the label is derived
	meaning string   // text that describes how values become labels; it is hashed into the page ids
	delay   tidemill.Delay
	age     int64 // minimum age of the labels in an event-time window, in milliseconds
}

func newLabelReader(s *tidemill.Spec, schema *arrow.Schema) (*labelReader, error) {
	own := *s
	own.Weight, own.Where, own.Series = "", "", tidemill.SeriesSpec{}
	own.Columns = slices.DeleteFunc(slices.Clone(s.Columns), func(m tidemill.MemorySpec) bool { return m.Expr == "" || m.Name != s.Label.Column })
	l := &labelReader{sources: []string{s.Label.Column}, delay: s.Label.Delay}
	l.meaning = fmt.Sprintf("%q %q %q %q", s.Label.Column, s.Label.Type, s.Label.Positive, s.Label.Negative)
	if s.Label.AtLeast != nil {
		l.meaning += fmt.Sprint(" ", *s.Label.AtLeast)
	}
	for _, m := range own.Columns {
		l.sources, l.meaning = expr.ReferencedColumns(m.Expr), l.meaning+" "+m.Expr
	}
	if !s.Former.VisibleLabelSources {
		for i, name := range l.sources {
			if f, ok := colname.Field(schema, name); ok {
				l.sources[i] = f.Name
			}
		}
	}
	if l.delay.Time > 0 { // add max_out_of_order, because a label join also waits that long for late rows
		l.age = (l.delay.Time + s.Time.MaxOutOfOrder).Milliseconds()
	}
	var err error
	l.truth, err = feature.NewLabelReader(&own, schema)
	return l, err
}

// read returns the label of each row, or NaN for a row without a label. All labels are NaN if rows lacks the label's
// columns, as requests do.
func (l *labelReader) read(rows arrow.RecordBatch) ([]float64, error) {
	if slices.ContainsFunc(l.sources, func(name string) bool { return !rows.Schema().HasField(name) }) {
		return slices.Repeat([]float64{missingValue}, int(rows.NumRows())), nil
	}
	values, _, err := l.truth.Read(rows)
	return values, err
}

// readLabelAggregateInputs reads the values of the measures in group g, which is over the label. A row without a label has no values.
func (r *groupInput) readLabelAggregateInputs(g *aggregateGroup, m *batchState, rows arrow.RecordBatch, labels []float64) error {
	r.labels = labels
	// Rows that add nothing may lack the measures' columns, as requests do.
	known := !m.readOnly && slices.ContainsFunc(g.measures, func(x pageSection) bool { return !x.label }) && slices.ContainsFunc(labels, isNumber)
	if known {
		if err := r.readAggregateInputs(g, rows, m.times); err != nil {
			return err
		}
	}
	r.values, r.raws = resize(r.values, len(g.measures)), resize(r.raws, len(g.measures))
	for k := range g.measures {
		raw := &r.raws[k]
		r.values[k], raw.bits, raw.null = resize(r.values[k], len(labels)), resize(raw.bits, len(labels)), resize(raw.null, len(labels))
		for i, y := range labels {
			switch {
			case g.measures[k].label:
				r.values[k][i], raw.bits[i], raw.null[i] = y*units, math.Float64bits(y), math.IsNaN(y)
			case !known || math.IsNaN(y):
				r.values[k][i], raw.null[i] = missingValue, true
			}
		}
	}
	return nil
}

func isNumber(x float64) bool { return !math.IsNaN(x) }

// labelPageSpan holds the pages that a row reads and writes in a group over the label, or in a history. It is zero for a
// ring, and for the group of updates.id.
type labelPageSpan struct {
	// own is the number of the page that the row is added to. slot is the row's tile in that page or, in a history, the
	// time since the page's start.
	own, slot   int64
	first, last int64 // numbers of the first and last page that the row reads
	tile        int64 // number of the newest tile that the row reads
	// listed replaces first and last for the group of the series. It holds the numbers of the pages in ascending order.
	listed []int64
}

// pageCount returns the number of pages that the row reads.
func (x *labelPageSpan) pageCount() int {
	if x.listed != nil {
		return len(x.listed)
	}
	return int(x.last - x.first + 1)
}

// pageNumberAt returns the number of the j-th page that the row reads.
func (x *labelPageSpan) pageNumberAt(j int) int64 {
	if x.listed != nil {
		return x.listed[j]
	}
	return x.first + int64(j)
}

// currentRowTile returns the number of the tile that the row is added to.
func (x *labelPageSpan) currentRowTile() int64 { return x.own*pageTiles + x.slot }

// findPages returns the pages of group g that a row with the given key reads, and reports whether any exists. The result is
// valid until the next call.
func (r *groupInput) findPages(m *Pages, g *aggregateGroup, key uint64, x *labelPageSpan) (pages [][]float32, found bool) {
	r.pages = resize(r.pages, x.pageCount())
	for j := range r.pages {
		r.pages[j] = m.findPage(g, pageID(key, x.pageNumberAt(j)))
		found = found || r.pages[j] != nil
	}
	return r.pages, found
}

// labelPageSpan returns the pages of group k that a row at time ms reads and writes.
func (p *Plan) labelPageSpan(m *batchState, k int, ms int64) (x labelPageSpan) {
	g := &p.groups[k]
	switch {
	case g.history != nil:
		return g.history.pageRangeAt(g, ms)
	case g.ring > 0 || g.wait > 0:
		return x
	case g.series:
		return p.seriesPageSpan(&m.groups[k], ms)
	}

	r := &m.groups[k]
	tile := floorDiv(series.ToLocalMillis(r.zone, ms), g.tile)
	x.own = floorDiv(tile, pageTiles)
	x.slot = tile - x.own*pageTiles
	switch {
	case g.isSeasonal():
		tile -= g.skipped
	case p.tileHoldsOneStep(g): // a tile holds no later step, so a label that is exactly one delay old counts
		tile = floorDiv(p.newestLabelTime(r, ms), g.tile)
	case p.labels.age > 0:
		tile = floorDiv(p.newestLabelTime(r, ms)+1, g.tile) - 1
	}
	x.tile, x.first, x.last = g.pageRangeAt(tile * g.tile)
	if g.firsts > 0 {
		x.last = floorDiv(tile+1, pageTiles)
	}
	return x
}

// newestLabelTime returns the time that lies one label delay before ms, on the clock of the group's tiles.
func (p *Plan) newestLabelTime(r *groupInput, ms int64) int64 {
	return series.ToLocalMillis(r.zone, r.zone.AddMillis(ms, -p.labels.age))
}

// computeLabelWindows computes the columns of group k for row i. pages holds the pages x.first to x.last, with nil for missing
// pages. In a ring, the newest skip labels are ignored. It writes only the group's own columns in m, so several groups
// can be read concurrently.
func (p *Plan) computeLabelWindows(m *batchState, k, i int, x labelPageSpan, pages [][]float32, skip int) {
	g := &p.groups[k]
	if g.label && p.labels.delay.Forever {
		clear(pages)
	}
	if g.history != nil {
		p.computeHistoryColumn(m, k, i, x, pages)
		return
	}
	if g.series {
		p.computeForecasts(m, k, i, x, pages)
		return
	}
	if own := len(pages) - 1; g.ties > 0 && pages[own] != nil {
		pages[own] = g.pageWithoutTiedRows(pages[own], int(x.slot), m.times[i], &m.groups[k].scratch)
	}
	if g.firsts > 0 {
		last := len(pages) - 1
		page := g.pageWithFirstTimeOnly(pages[last], x.tile+1, p.newestLabelTime(&m.groups[k], m.times[i]), &m.groups[k].scratch)
		if page != nil {
			pages[last] = page
			x.tile++
		}
	}
	for _, c := range g.columns {
		col, to := &p.columns[c], &m.outputs[c]
		switch {
		case g.ring > 0:
			evalLabelRing(to, i, col, pages[0], g.ring, skip)
		case col.kind == kindKept:
			of := &g.measures[col.measure]
			to.setFromStoredValue(i, of, of.readWindow(&g.windows[col.window], pages, x.first, x.tile, 0), m.times[i])
		default:
			to.setFromTotal(i, col, g.sumWindow(&g.windows[col.window], pages, x.first, x.tile))
		}
	}
}

// addLabel adds row i to its own page. It returns the number of values that were left out because they would overflow
// the tile.
func (g *aggregateGroup) addLabel(page []float32, x labelPageSpan, r *groupInput, i int, ms int64) int64 {
	if g.ties > 0 && !r.isDuplicateOrUpdate(i) {
		g.recordRowTimeInPage(page, int(x.slot), ms)
	}
	if g.history != nil && !r.isDuplicateOrUpdate(i) {
		g.history.add(page, x.slot, &r.history, i)
		return 0
	}
	if g.ring > 0 && !r.isDuplicateOrUpdate(i) {
		addToLabelRing(page, g.ring, r.labels[i])
		return 0
	}
	if g.series {
		writeStoredValue(pageNumberField(page), uint64(x.own), false) //nolint:gosec // the bits are converted back when they are read
	}
	if g.corrects && isNumber(r.labels[i]) && !r.isDuplicateOrUpdate(i) {
		clearStep(page, int(x.slot))
	}
	if g.firsts > 0 && isNumber(r.labels[i]) && !r.isDuplicateOrUpdate(i) {
		g.addIfFirstTime(page, int(x.slot), r, i, series.ToLocalMillis(r.zone, ms))
	}
	return g.add(page, int(x.slot), r, i)
}

// labelDelayRows returns label.delay if it is in rows and the plan reads labels, or else 0.
func (p *Plan) labelDelayRows() int {
	if p.labels == nil {
		return 0
	}
	return int(p.labels.delay.Rows)
}

// ingestLabelWindowRow computes the columns of group k for row i, and adds the row to m. The group must be a history or
// aggregate the label.
func (p *Plan) ingestLabelWindowRow(m *Pages, k, i int) {
	g := &p.groups[k]
	key, x := m.groups[k].keys[i], p.labelPageSpan(&m.batchState, k, m.times[i])
	if g.history == nil || !m.skipsHistories {
		pages, _ := m.groups[k].findPages(m, g, key, &x)
		p.computeLabelWindows(&m.batchState, k, i, x, pages, p.labelDelayRows())
	}
	if k == p.horizon {
		p.markStaleAndRecordLabel(m, i, x)
	}
	if own := m.pageToAddTo(g, pageID(key, x.own), g.pageExpiry(x.own)); own != nil {
		m.Beyond += g.addLabel(own, x, &m.groups[k], i, m.times[i])
	} else {
		m.Forgotten += int64(len(g.columns))
	}
}

// queryLabelWindows computes the columns of group k for row i without changing any page. The group must be a history or
// aggregate the label. queryLabelWindows reads the first partition that has the row's key.
func (p *Plan) queryLabelWindows(l *Looker, of []*Pages, k, i int) {
	if p.reusePreviousRowHistory(&l.batchState, k, i) {
		return
	}
	g := &p.groups[k]
	x, skip := p.labelPageSpan(&l.batchState, k, l.times[i]), p.labelDelayRows()
	// If label.delay is measured in rows, it has fully elapsed for the last row of a request, which therefore sees the
	// newest label. Each earlier row of the request ignores one more of the newest labels, up to the delay.
	if l.Request {
		skip = max(0, min(len(l.times), skip+1)-1-i)
	}
	r := &l.groups[k]
	r.pages = resize(r.pages, x.pageCount())
	clear(r.pages)
	for _, m := range of {
		if _, found := r.findPages(m, g, r.keys[i], &x); found {
			break
		}
	}
	p.computeLabelWindows(&l.batchState, k, i, x, r.pages, skip)

	if k == p.horizon {
		newest := int64(noLabel)
		if !g.series && l.LabelsUpTo != 0 {
			newest = floorDiv(series.ToLocalMillis(r.zone, l.LabelsUpTo), g.tile)
		}
		for _, m := range of {
			newest = max(newest, p.newestLabelledTile(m, everyLabel))
		}
		p.markRowIfStale(&l.batchState, i, x, newest)
	}
}

// listLabelPages lists in a all pages of group k that each row reads. The group must be a history or aggregate the
// label.
func (p *Plan) listLabelPages(a *Asked, k int, mix uint64) {
	g := &p.groups[k]
	for i, ms := range a.times {
		x := p.labelPageSpan(&a.batchState, k, ms)
		for j := range x.pageCount() {
			a.before = append(a.before, a.sets[k].findOrAdd(&a.IDs[g.table], pageID(a.groups[k].keys[i], x.pageNumberAt(j))^mix))
		}
	}
}

// labelWindowsFromPulledPages computes the columns of a group over the label or a history, from the pulled pages.
func (p *Plan) labelWindowsFromPulledPages(a *Asked, w *tileComputeScratch, k int, tables [][]float32) {
	g, places := &p.groups[k], a.before[a.begin[k]:a.begin[k+1]]
	for i, ms := range a.times {
		x := p.labelPageSpan(&a.batchState, k, ms)
		n := x.pageCount()
		pages := resize(a.groups[k].pages, n)
		a.groups[k].pages = pages
		for j, place := range places[:n] {
			pages[j] = p.findPulledPage(g, tables, place)
		}
		places = places[n:]
		p.computeLabelWindows(&a.batchState, k, i, x, pages, p.labelDelayRows())
		own := p.pulledPageToAddTo(a, g, tables, a.last[k*len(a.times)+i], g.pageExpiry(x.own))
		if own == nil {
			w.Forgotten += int64(len(g.columns))
			continue
		}
		w.Beyond += g.addLabel(own, x, &a.groups[k], i, ms)
	}
}

// LabelColumns returns the topic's columns that the plan reads for its windows over the label, apart from their keys. Requests need not have them.
func (p *Plan) LabelColumns() []string {
	if p.labels == nil {
		return nil
	}
	names := slices.Clone(p.labels.sources)
	for i := range p.groups {
		g := &p.groups[i]
		if g.label && g.history != nil {
			names = append(names, g.history.of.inputColumns()...)
		}
		for _, m := range g.measures {
			if g.label && !m.label {
				names = append(names, m.inputColumns()...)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Split returns one plan for the windows over the label and one for all other windows. Either is nil if it would have
// no windows. Both use the same page ids as p.
func (p *Plan) Split() (overLabel, others *Plan, err error) {
	part := func(label bool) (*Plan, error) {
		s := FilterAggregates(p.spec, func(m *tidemill.MemorySpec) bool { return DependsOnLabel(p.spec, m) == label })
		plan, err := Compile(s, arrow.NewSchema(p.schema.Fields()[:p.base], nil), nil)
		if err != nil || !plan.Aggregates() {
			return nil, err
		}
		return plan, nil
	}
	if overLabel, err = part(true); err == nil {
		others, err = part(false)
	}
	return overLabel, others, err
}

// labelTable is the name prefix of the tables for windows over the label.
const labelTable = "labels."

// TakeLabels replaces m's pages for windows over the label with the pages of the argument from, which must not be used
// afterwards.
func (p *Plan) TakeLabels(m, from *Pages) {
	for i, t := range p.tables {
		if strings.HasPrefix(t.Name, labelTable) {
			m.tables[i] = from.tables[i]
		}
	}
	m.labelled = from.labelled
}
