package windowed

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	source "github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Counts counts the cases in which aggregates are missing or incomplete.
type Counts struct {
	// Forgotten counts aggregate values that are null because the table had no space for their key.
	Forgotten int64
	// Late counts rows that arrived so late that part of their window may already have been evicted.
	Late int64
	// Beyond counts numbers that were left out because they are not finite or would overflow a tile's sum.
	Beyond int64
	// Long counts texts that were treated as null because they exceed their column's max_bytes.
	Long int64
}

// Add adds others to c.
func (c *Counts) Add(others Counts) {
	c.Forgotten, c.Late, c.Beyond = c.Forgotten+others.Forgotten, c.Late+others.Late, c.Beyond+others.Beyond
	c.Long += others.Long
}

// batchState holds the inputs read from a batch, and the columns being computed from them.
type batchState struct {
	Counts
	// WholeSums rounds each summed value to an integer, after floats are scaled by the constant units, and limits a
	// tile's sum to 2⁴⁸ units. It is set for pages from a snapshot with tidemill.Former.WholeSums.
	WholeSums bool

	times   []int64
	groups  []groupInput
	outputs []outputColumn
	totals  []windowTotal // current row's total for each window of the current group
	kepts   []storedValueResult
	records firstOrUpdateRoles
	spans   []pageRange // cached page range of the most recent row, indexed by group
	// LabelledAreFresh keeps rows that have a label from counting as stale (stale_series_rows.go). Such rows are then history, and
	// only the others are requests.
	LabelledAreFresh bool
	// Trains gives rows with a label the near columns from which a model learns (package series). Otherwise they have none, and are
	// forecast as at the horizon.
	Trains bool
	// Distance, unless it is 0, gives all rows the near columns from the labels that are at least so many steps older.
	Distance int64
	// Stale counts the stale rows of the last batch.
	Stale int
	// readOnly is set if the rows are not added to any page, as for requests.
	readOnly bool
}

// countOverlongTexts returns the number of texts in the last batch that are too long for their histories.
func (m *batchState) countOverlongTexts() (n int64) {
	for i := range m.groups {
		n += m.groups[i].history.long
	}
	return n
}

// pageRange is the range of pages that a row reads. The page numbered last contains the row's own tile. Only a window that
// looks ahead reads later ones.
type pageRange struct {
	from, to          int64 // a range of Unix milliseconds that lies in the row's tile
	tile, first, last int64 // numbers of the row's tile, and of the first and last page
	later             int64 // number of pages after last
}

// readOnlyPageCount returns the number of pages that a row reads besides its own.
func (x *pageRange) readOnlyPageCount() int { return int(x.last - x.first + x.later) }

// page returns the number of the k-th page that a row reads, where its own page comes after all others.
func (x *pageRange) page(k int) int64 {
	switch n := x.first + int64(k); {
	case k == x.readOnlyPageCount():
		return x.last
	case n >= x.last:
		return n + 1
	default:
		return n
	}
}

// pageRangeAt returns the span of time ms in group g, whose index is k. It caches the result, because most rows are in the
// same tile as the previous row.
func (m *batchState) pageRangeAt(k int, g *aggregateGroup, ms int64) *pageRange {
	x := &m.spans[k]
	if ms < x.from || ms >= x.to {
		clock := m.groups[k].zone
		offset := series.ToLocalMillis(clock, ms) - ms
		x.tile, x.first, x.last = g.pageRangeAt(ms + offset)
		x.from, x.to, x.later = x.tile*g.tile-offset, (x.tile+1)*g.tile-offset, floorDiv(x.tile+g.ahead, pageTiles)-x.last
		if !clock.HasOneOffset(x.from, x.to) {
			x.from, x.to = ms, ms+1
		}
	}
	return x
}

// groupInput holds the keys and values that the rows of a batch contribute to one group.
type groupInput struct {
	reader inputReader
	keys   []uint64
	values [][]float64   // row values, indexed by measure; nil for a measure that counts every row
	raws   []rawValues   // input values of each row for the measures that store values instead of sums, indexed by measure
	labels []float64     // row labels, for a group over the label
	copies *outputColumn // how often each row's id has occurred; nil in the dedup group itself, and in jobs without dedup

	omitted    []bool          // whether the group omits each row because of updates.id; nil in a job without that key
	zone       *zone.Converter // the job's time zone, if the group's tiles are in local time
	forecaster *forecaster     // nil unless the group holds the job's series
	pages      [][]float32     // buffer for the pages that a row reads
	scratch    []float32       // a copy of a page, from aggregateGroup.pageWithoutTiedRows

	history historyValues
	text    []byte // backing memory for the texts in groupInput.history

	wholeSums bool // copy of batchState.WholeSums
}

// outputColumn is a column being computed: its integers or floats, and which rows have a value.
type outputColumn struct {
	typ   arrow.DataType
	whole []int64
	real  []float64
	valid []bool
	list  historyBuilder // values of a history column
}

// Batch returns rows with their windowed aggregates, and adds the rows to m. The rows must be the next rows of m's log,
// and each must have a time. A row's aggregates include earlier rows and the row itself. The caller releases the
// result; rows is not changed.
func (p *Plan) Batch(m *Pages, rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if err := p.addRowsAndAggregate(m, rows); err != nil {
		return nil, err
	}
	exact, err := p.exactColumns(m, rows)
	if err != nil {
		return nil, err
	}
	defer source.ReleaseAll(exact)
	return p.appendOutputColumns(&m.batchState, rows, exact...)
}

// Columns adds the rows to m, as Batch does, and returns only their aggregate columns, in the order that Plan.Made
// lists. rows needs only its time column and the columns that Plan.Needs returns. The caller releases the result.
func (p *Plan) Columns(m *Pages, rows arrow.RecordBatch) ([]arrow.Array, error) {
	if err := p.addRowsAndAggregate(m, rows); err != nil {
		return nil, err
	}
	if err := p.checkHistorySize(&m.batchState); err != nil {
		return nil, err
	}
	exact, err := p.exactColumns(m, rows)
	if err != nil {
		return nil, err
	}
	all := make([]arrow.Array, len(p.columns))
	for i := range all {
		all[i] = p.outputArray(&m.batchState, i, rows.NumRows())
	}
	return slices.Concat(all, exact), nil
}

// addRowsAndAggregate adds rows to m and computes the values of their aggregates.
func (p *Plan) addRowsAndAggregate(m *Pages, rows arrow.RecordBatch) error {
	if err := p.extractInputs(&m.batchState, rows); err != nil {
		return err
	}
	m.Long += m.countOverlongTexts()
	updates := p.hasFirstRecordGroup()
	var pages [maxPages][]float32
	for i, ms := range m.times {
		m.clock.observe(ms)
		if m.clock.rows%expireIDsEvery == 0 {
			p.expireIDPages(m)
		}
		p.expireAtRow(m, ms)
		if updates {
			p.classifyFirstOrUpdate(m, i)
		}
		for k := range p.windowGroupCount() {
			g := &p.groups[k]
			if g.readsPagesBeforeAddingRow() {
				p.ingestLabelWindowRow(m, k, i)
				continue
			}
			t, key := &m.tables[g.table], m.groups[k].keys[i]
			x := m.pageRangeAt(k, g, ms)
			tile, first, last := x.tile, x.first, x.last
			own, slot := t.findOrCreateSlot(pageID(key, last), g.pageExpiry(last), &m.clock)
			if own != nil {
				if m.watermark != nil {
					t.noteTime(slot, ms)
				}
				if (tile-g.tiles)*g.tile < t.swept-g.horizon {
					m.Late++
				}
				for k := range x.readOnlyPageCount() {
					n := x.page(k)
					pages[n-first] = t.find(pageID(key, n))
				}
			}
			pages[last-first] = own
			p.addRowAndComputeColumns(&m.batchState, k, i, pages[:x.readOnlyPageCount()+1], first, tile)
		}
	}
	if updates {
		k := len(p.groups) - 1
		p.reuseFirstRecordAggregates(&m.batchState, func(i int) []float32 { return m.tables[p.groups[k].table].find(pageID(m.groups[k].keys[i], 0)) })
	}
	return nil
}

// expireIDPages evicts the expired pages of the groups that recognize ids.
func (p *Plan) expireIDPages(m *Pages) {
	for k := range p.groups {
		if g := &p.groups[k]; !g.hasAggregates() {
			m.tables[g.table].evictExpiredIfDue(m.clock.now())
		}
	}
}

// windowGroupCount returns the number of leading groups that compute columns.
func (p *Plan) windowGroupCount() int {
	if p.hasFirstRecordGroup() {
		return len(p.groups) - 1
	}
	return len(p.groups)
}

// extractInputs extracts the times, keys and values that the plan needs from rows.
func (p *Plan) extractInputs(m *batchState, rows arrow.RecordBatch) error {
	n := int(rows.NumRows())
	m.times = m.times[:0]
	if len(p.columns) > 0 && p.time == nil {
		m.times = resize(m.times, n)
		clear(m.times)
	} else if len(p.columns)+len(p.exact) > 0 {
		if m.times = p.Times(m.times, rows); len(m.times) != n {
			return tidemill.Invalid("the rows lack the time column %q", "send every column of the topic", p.time.Column())
		}
	}
	for i, ms := range m.times {
		if ms == feature.NoTime {
			return tidemill.Invalid("row %d has no time", "drop the rows that Check reports first", i)
		}
	}
	return p.extractKeysAndValues(m, rows)
}

// extractKeysAndValues extracts the keys and values that the plan needs from rows. The rows' times must already be in m.times.
func (p *Plan) extractKeysAndValues(m *batchState, rows arrow.RecordBatch) error {
	n := int(rows.NumRows())
	if m.outputs == nil {
		m.outputs, m.groups, m.spans = make([]outputColumn, len(p.columns)), make([]groupInput, len(p.groups)), make([]pageRange, len(p.groups))
		for i := range m.groups {
			m.groups[i].reader.emptyIsText = p.spec.Former.EmptyIsText
			if g := &p.groups[i]; g.hasLocalTiles() {
				m.groups[i].zone, _ = zone.New(p.spec.Time.Zone) // Compile has checked the zone
			}
		}
	}
	m.Stale = 0
	var (
		labels []float64
		err    error
	)
	if p.labels != nil {
		if labels, err = p.labels.read(rows); err != nil {
			return err
		}
	}
	if p.hasFirstRecordGroup() {
		if err := p.readRecordIDs(m, rows, labels); err != nil {
			return err
		}
	}
	for i := range p.windowGroupCount() {
		g, r := &p.groups[i], &m.groups[i]
		if g.label {
			r.omitted = m.records.addsNoLabel
		} else if !g.ids {
			r.omitted = m.records.later
		}
		r.wholeSums = m.WholeSums
		if i > 0 && p.hasDedup() {
			r.copies = &m.outputs[0]
		}
		if g.ids && !rows.Schema().HasField(g.by[0]) {
			r.setNullDedupIDs(n)
			continue
		}
		if r.keys, err = r.reader.hashKeys(g, g.seed, rows); err != nil {
			return err
		}
		if g.isSeasonal() {
			r.mixSeasonPhaseIntoKeys(g, m.times)
		}
		if g.history != nil {
			if err := p.readHistoryInputs(m, i, rows, labels); err != nil {
				return err
			}
			continue
		}
		if g.label {
			err = r.readLabelAggregateInputs(g, m, rows, labels)
		} else if !m.readOnly || !g.isSeasonal() { // a request adds nothing to a seasonal window, and need not have its column
			err = r.readAggregateInputs(g, rows, m.times)
		}
		if err != nil {
			return err
		}
	}
	for i := range m.outputs {
		c := &m.outputs[i]
		c.typ = p.schema.Field(p.base + i).Type
		c.valid = resize(c.valid, n)
		if p.groups[p.columns[i].group].history != nil {
			c.list.reset(n)
		} else if c.typ.ID() == arrow.INT64 {
			c.whole = resize(c.whole, n)
		} else {
			c.real = resize(c.real, n)
		}
	}
	return nil
}

// readAggregateInputs reads each row's values for the measures of g, apart from those that aggregate the label itself.
func (r *groupInput) readAggregateInputs(g *aggregateGroup, rows arrow.RecordBatch, times []int64) (err error) {
	if r.values, err = r.reader.scaledValues(g.measures, rows); err != nil {
		return err
	}
	r.raws = resize(r.raws, len(g.measures))
	for k := range g.measures {
		if m := &g.measures[k]; m.keep != keepNone && !m.label {
			if err := r.reader.readRawValues(&r.raws[k], k, m, rows, times); err != nil {
				return err
			}
		}
	}
	return nil
}

// resize returns s with n elements of unspecified value.
func resize[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n)
	}
	return s[:n]
}

// floorDiv divides, rounding down.
func floorDiv(x, by int64) int64 {
	q := x / by
	if x%by < 0 {
		q--
	}
	return q
}

// pageRangeAt returns the number of the tile that contains ms, and the numbers of the first and last page that a row at that
// time reads. The last page contains the tile.
func (g *aggregateGroup) pageRangeAt(ms int64) (tile, first, last int64) {
	tile = floorDiv(ms, g.tile)
	return tile, floorDiv(tile-g.tiles, pageTiles), floorDiv(tile, pageTiles)
}

// pageExpiry returns the time after which no row reads the given page.
func (g *aggregateGroup) pageExpiry(page int64) int64 {
	if g.ring > 0 {
		return ringLasts * hour
	}
	return (page+1)*pageTiles*g.tile + g.horizon
}

// addRowAndComputeColumns adds row i to its own page, and computes the group's columns for it. pages holds consecutive pages,
// starting at page number first and including the row's own. Any other page is nil if it is empty. The own page is
// nil if the table has no space for it.
func (p *Plan) addRowAndComputeColumns(m *batchState, group, i int, pages [][]float32, first, tile int64) {
	g := &p.groups[group]
	own := pages[floorDiv(tile, pageTiles)-first]
	if own == nil {
		m.Forgotten += int64(len(g.columns))
		for _, c := range g.columns {
			m.outputs[c].valid[i] = false
		}
		return
	}
	m.totals, m.kepts = resize(m.totals, len(g.windows)), resize(m.kepts, len(g.windows))
	g.evalStoredValueWindows(m.kepts, pages, first, tile, m.times[i], true)
	m.Beyond += g.add(own, int(tile-floorDiv(tile, pageTiles)*pageTiles), &m.groups[group], i)
	g.evalStoredValueWindows(m.kepts, pages, first, tile, m.times[i], false)
	for k := range g.windows {
		if g.measures[g.windows[k].measure].keep == keepNone {
			m.totals[k] = g.sumWindow(&g.windows[k], pages, first, tile)
		}
	}
	p.fillOutputRow(m, g, i)
}

// evalStoredValueWindows evaluates the windows of the measures that keep values. With before set, it evaluates those that exclude the
// current row, and must run before the row is added. Otherwise it evaluates the others.
func (g *aggregateGroup) evalStoredValueWindows(all []storedValueResult, pages [][]float32, first, tile, ms int64, before bool) {
	for k := range g.windows {
		if m := &g.measures[g.windows[k].measure]; m.keep != keepNone && m.before == before {
			all[k] = m.readWindow(&g.windows[k], pages, first, tile, ms)
		}
	}
}

// fillOutputRow sets the columns of a group for row i from the results of its windows.
func (p *Plan) fillOutputRow(m *batchState, g *aggregateGroup, i int) {
	for _, c := range g.columns {
		if of := &p.columns[c]; of.kind == kindKept {
			m.outputs[c].setFromStoredValue(i, &g.measures[of.measure], m.kepts[of.window], m.times[i])
		} else {
			m.outputs[c].setFromTotal(i, of, m.totals[of.window])
		}
	}
}

// add adds row i to a tile of a page. It returns the number of values that were left out because they would overflow
// the tile.
func (g *aggregateGroup) add(page []float32, tile int, r *groupInput, i int) (beyond int64) {
	if r.isDuplicateOrUpdate(i) {
		return 0
	}
	for k := range g.measures {
		m, x := &g.measures[k], 0.0
		if m.keep != keepNone {
			if !m.storeValueInTile(page[m.at:], tile, &r.raws[k], i) {
				beyond++
			}
			continue
		}
		if r.values[k] != nil {
			if x = r.values[k][i]; x != x {
				continue
			}
		}
		if !m.addToTile(page[m.at:], tile, x, r.wholeSums) {
			beyond++
		}
	}
	return beyond
}

// addToTile adds x to a tile in the measure's part of a page. It reports false if that would overflow the tile's count or
// sum.
func (m *pageSection) addToTile(page []float32, tile int, x float64, wholeSums bool) bool {
	count := &page[tile]
	if *count >= maxCount {
		return false
	}
	if m.summed {
		w := page[pageTiles+2*tile:][:2]
		most := maxReal
		switch {
		case wholeSums:
			x, most = math.RoundToEven(x), maxExact
		case m.whole:
			most = maxWhole
		}
		s := readSum(w) + x
		if s >= most || s <= -most {
			return false
		}
		storeSumInWords(w, s)
	}
	*count++
	return true
}

// windowTotal holds the number of values in a window and their sum. A tile stores its sum in two words; the fields high and
// low add up the first and the second words.
type windowTotal struct {
	count     int64
	high, low float64
}

func (t *windowTotal) add(o windowTotal) {
	t.count, t.high, t.low = t.count+o.count, t.high+o.high, t.low+o.low
}

func (t *windowTotal) sum() float64 { return t.high*high + t.low }

// sumWindow adds up window w for a row in the given tile. pages starts at page number first, and may contain nil pages.
func (g *aggregateGroup) sumWindow(w *window, pages [][]float32, first, tile int64) (t windowTotal) {
	at := g.measures[w.measure].at
	for k, page := range pages {
		if page == nil {
			continue
		}
		if from, to := w.coveredTiles(tile, first+int64(k)); from < to {
			t.addTiles(page[at:], from, to, w.summed)
		}
	}
	return t
}

// coveredTiles returns the tiles [from, to) of a page that the window reads for a row in the given tile.
func (w *window) coveredTiles(tile, page int64) (from, to int) {
	begin := page * pageTiles
	return int(max(0, tile-w.tiles-begin)), int(min(pageTiles, tile+w.ahead+1-begin))
}

// addTiles adds the tiles [from, to) in a measure's part of a page to t. Tile counts are small enough that 16 of them fit
// in an int32.
func (t *windowTotal) addTiles(page []float32, from, to int, summed bool) {
	n := int32(0)
	if !summed {
		for _, x := range page[:pageTiles][from:to] {
			n += int32(x)
		}
		t.count += int64(n)
		return
	}
	counts, sums := page[:pageTiles], page[pageTiles:][:2*pageTiles]
	for j := from; j < to; j++ {
		k := j & (pageTiles - 1)
		n += int32(counts[k])
		t.high += float64(sums[2*k])
		t.low += float64(sums[2*k+1])
	}
	t.count += int64(n)
}

// setFromTotal computes the value of row i from its window's total.
func (to *outputColumn) setFromTotal(i int, c *aggregateColumn, of windowTotal) {
	count := of.count
	to.valid[i] = c.kind == kindCount || count > 0
	switch {
	case c.kind == kindCount:
		to.whole[i] = count
	case c.kind == kindSum && c.whole:
		high, low := int64(of.high), int64(of.low)
		if to.typ.ID() == arrow.INT64 && (float64(high) != of.high || float64(low) != of.low) {
			to.convertSumsToFloats()
		}
		if to.typ.ID() == arrow.INT64 {
			to.whole[i] = high<<24 + low
		} else {
			to.real[i] = of.sum()
		}
	case c.kind == kindSum:
		to.real[i] = of.sum() / units
	case count > 0 && c.whole:
		to.real[i] = of.sum() / float64(count)
	case count > 0:
		to.real[i] = of.sum() / units / float64(count)
	}
}

// convertSumsToFloats converts a column of integer sums to floats. It is needed when the topic's column has been widened to
// floats.
func (to *outputColumn) convertSumsToFloats() {
	to.typ, to.real = arrow.PrimitiveTypes.Float64, resize(to.real, len(to.whole))
	for i, v := range to.whole {
		to.real[i] = float64(v)
	}
}

// appendOutputColumns returns rows with the computed aggregate columns appended, followed by those of the exact windows.
func (p *Plan) appendOutputColumns(m *batchState, rows arrow.RecordBatch, exact ...arrow.Array) (arrow.RecordBatch, error) {
	if err := p.checkHistorySize(m); err != nil {
		return nil, err
	}
	n, schema := rows.NumRows(), p.schema
	all := make([]arrow.Array, 0, p.schema.NumFields())
	as := func(i int, t arrow.DataType) { // as changes a field's type; it is needed after a topic column was widened to floats
		fields := schema.Fields()
		fields[i].Type = t
		schema = arrow.NewSchema(fields, nil)
	}
	for i := range p.base {
		f := p.schema.Field(i)
		at := i
		if i >= int(rows.NumCols()) || rows.ColumnName(i) != f.Name {
			found := rows.Schema().FieldIndices(f.Name)
			if len(found) == 0 {
				return nil, missingColumnError(f.Name)
			}
			at = found[0]
		}
		if t := rows.Column(at).DataType(); source.CanWiden(f.Type, t) || source.CanWiden(t, f.Type) {
			as(i, t)
		} else if !arrow.TypeEqual(t, f.Type) {
			return nil, tidemill.Invalid("column %q has type %s, but the job expects %s", "send the topic's own types", f.Name, t, f.Type)
		}
		all = append(all, rows.Column(at))
	}
	for i := range p.columns {
		a := p.outputArray(m, i, n)
		defer a.Release()
		all = append(all, a)
	}
	all = append(all, exact...)
	for i := p.base; i < len(all); i++ {
		if t := all[i].DataType(); !arrow.TypeEqual(t, p.schema.Field(i).Type) {
			as(i, t)
		}
	}
	return array.NewRecordBatch(schema, all, n), nil
}

// outputArray returns the first n values of an aggregate column without copying them. The array takes over the memory, so the
// next batch allocates its own.
func (p *Plan) outputArray(m *batchState, column int, n int64) arrow.Array {
	c := &m.outputs[column]
	buffers := []*memory.Buffer{nil, nil}
	nulls := 0
	for _, ok := range c.valid[:n] {
		if !ok {
			nulls++
		}
	}
	if nulls > 0 {
		bits := make([]byte, bitutil.BytesForBits(n))
		for i, ok := range c.valid[:n] {
			if ok {
				bitutil.SetBit(bits, i)
			}
		}
		buffers[0] = memory.NewBufferBytes(bits)
	}
	t := c.typ
	switch t.ID() {
	case arrow.INT64:
		buffers[1] = memory.NewBufferBytes(arrow.Int64Traits.CastToBytes(c.whole[:n]))
		c.whole = nil
	case arrow.FLOAT64:
		buffers[1] = memory.NewBufferBytes(arrow.Float64Traits.CastToBytes(c.real[:n]))
		c.real = nil
	default:
		data := c.list.buildArrayData(t, buffers[0], nulls)
		defer data.Release()
		return array.MakeFromData(data)
	}
	data := array.NewData(t, int(n), buffers, nil, nulls, 0)
	defer data.Release()
	return array.MakeFromData(data)
}
