package windowed

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	source "github.com/tidemill/tidemill/internal/source/rows"
)

// Counts say what values lack.
type Counts struct {
	// Forgotten counts values that are missing since there was no room for their key.
	Forgotten int64
	// Late counts rows that came so late that some of what they look back at may have made room.
	Late int64
	// Beyond counts numbers that are not finite, or too large for a tile's sum: they were left out.
	Beyond int64
	// Long counts texts that are longer than their column's max_bytes. They were taken as null.
	Long int64
}

// Add adds others to c.
func (c *Counts) Add(others Counts) {
	c.Forgotten, c.Late, c.Beyond = c.Forgotten+others.Forgotten, c.Late+others.Late, c.Beyond+others.Beyond
	c.Long += others.Long
}

// making is what is read of a batch's rows, and the columns that are made of it.
type making struct {
	Counts
	// WholeSums rounds each summed value to a whole number of units, and limits a tile's sum to 2⁴⁸ units. Jobs whose snapshots have
	// format 4 need it, because older programs read such sums as integers.
	WholeSums bool

	times  []int64
	groups []reading
	made   []made
	totals []total // by window of a group
	kepts  []kept
	spans  []span // by group, of the last row
	// looking is set if the rows are added to no page.
	looking bool
}

// long returns the number of texts in the last batch that are too long for their histories.
func (m *making) long() (n int64) {
	for i := range m.groups {
		n += m.groups[i].history.long
	}
	return n
}

// span is which pages a row looks at: from the first to the last, which has the row's own tile.
type span struct {
	from, to          int64 // the tile's time, in milliseconds
	tile, first, last int64 // their numbers
}

// span returns that of a time for a group, which has the number k. Most rows are of the tile of the one before.
func (m *making) span(k int, g *group, ms int64) *span {
	x := &m.spans[k]
	if ms < x.from || ms >= x.to {
		x.tile, x.first, x.last = g.span(ms)
		x.from, x.to = x.tile*g.tile, (x.tile+1)*g.tile
	}
	return x
}

// reading is what rows have for a group.
type reading struct {
	reader reader
	keys   []uint64
	values [][]float64 // by measure; nil where every row counts
	raws   []raws      // by measure, of those that keep values
	labels []float64   // of a group over the label
	copies *made       // the counts of the rows' ids; nil for their own group, and without dedup

	history values
	text    []byte // holds the texts of history

	wholeSums bool // as making.WholeSums
}

// made is a column in the making: whole numbers or others, and which rows have one.
type made struct {
	typ   arrow.DataType
	whole []int64
	real  []float64
	valid []bool
	list  listed // used by a history
}

// Batch returns rows with the columns that remember, and remembers the rows. They follow in their partition's log on those that
// m has seen, and all have a time. A row sees those before it and itself. The caller releases the result; rows is untouched.
func (p *Plan) Batch(m *Pages, rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if err := p.note(m, rows); err != nil {
		return nil, err
	}
	return p.join(&m.making, rows)
}

// Columns is Batch for whoever wants the columns alone, in the order of Made. Rows need no others than their time and what Needs
// returns. The caller releases the result.
func (p *Plan) Columns(m *Pages, rows arrow.RecordBatch) ([]arrow.Array, error) {
	if err := p.note(m, rows); err != nil {
		return nil, err
	}
	if err := p.checkSize(&m.making); err != nil {
		return nil, err
	}
	all := make([]arrow.Array, len(p.columns))
	for i := range all {
		all[i] = p.array(&m.making, i, rows.NumRows())
	}
	return all, nil
}

// note remembers rows, and makes the values of their columns.
func (p *Plan) note(m *Pages, rows arrow.RecordBatch) error {
	if err := p.read(&m.making, rows); err != nil {
		return err
	}
	m.Long += m.long()
	var pages [mostPages][]float32
	for i, ms := range m.times {
		if m.clock.note(ms); m.clock.rows%expireIDsEvery == 0 && p.dedups() {
			m.tables[0].expire(m.clock.now())
		}
		for k := range p.groups {
			g := &p.groups[k]
			if g.readsFirst() {
				p.noteLabel(m, k, i)
				continue
			}
			t, key := &m.tables[g.table], m.groups[k].keys[i]
			x := m.span(k, g, ms)
			tile, first, last := x.tile, x.first, x.last
			own := t.open(pageID(key, last), g.until(last), &m.clock)
			if own != nil {
				if (tile-g.tiles)*g.tile < t.swept-g.horizon {
					m.Late++
				}
				for n := first; n < last; n++ {
					pages[n-first] = t.find(pageID(key, n))
				}
			}
			pages[last-first] = own
			p.see(&m.making, k, i, pages[:last-first+1], first, tile)
		}
	}
	return nil
}

// read takes from rows all that is needed of them but the columns that they come with.
func (p *Plan) read(m *making, rows arrow.RecordBatch) error {
	n := int(rows.NumRows())
	m.times = m.times[:0]
	if len(p.columns) > 0 && p.time == nil {
		m.times = resize(m.times, n)
		clear(m.times)
	} else if len(p.columns) > 0 {
		if m.times = p.Times(m.times, rows); len(m.times) != n {
			return tidemill.Invalid("the rows have no column %q with their time", "send every column of the topic", p.time.Column())
		}
	}
	for i, ms := range m.times {
		if ms == feature.NoTime {
			return tidemill.Invalid("row %d has no time", "drop what Check returns", i)
		}
	}
	return p.prepare(m, rows)
}

// prepare is read without the times.
func (p *Plan) prepare(m *making, rows arrow.RecordBatch) error {
	n := int(rows.NumRows())
	if m.made == nil {
		m.made, m.groups, m.spans = make([]made, len(p.columns)), make([]reading, len(p.groups)), make([]span, len(p.groups))
	}
	var (
		labels []float64
		err    error
	)
	if p.labels != nil {
		if labels, err = p.labels.read(rows); err != nil {
			return err
		}
	}
	for i := range p.groups {
		g, r := &p.groups[i], &m.groups[i]
		if r.wholeSums = m.WholeSums; i > 0 && p.dedups() {
			r.copies = &m.made[0]
		}
		if g.ids && !rows.Schema().HasField(p.IDColumn()) {
			r.setNoIDs(n)
			continue
		}
		if r.keys, err = r.reader.keys(g.by, g.seed, rows); err != nil {
			return err
		}
		if g.history != nil {
			if err := p.prepareHistory(m, i, rows, labels); err != nil {
				return err
			}
			continue
		}
		if g.label {
			r.setLabels(g, labels)
			continue
		}
		if r.values, err = r.reader.values(g.measures, rows); err != nil {
			return err
		}
		r.raws = resize(r.raws, len(g.measures))
		for k := range g.measures {
			if g.measures[k].keep == keepNone {
				continue
			}
			if err := r.reader.raws(&r.raws[k], k, &g.measures[k], rows, m.times); err != nil {
				return err
			}
		}
	}
	for i := range m.made {
		c := &m.made[i]
		c.typ = p.schema.Field(p.base + i).Type
		if c.valid = resize(c.valid, n); p.groups[p.columns[i].group].history != nil {
			c.list.reset(n)
		} else if c.typ.ID() == arrow.INT64 {
			c.whole = resize(c.whole, n)
		} else {
			c.real = resize(c.real, n)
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

// floor divides, rounding down.
func floor(x, by int64) int64 {
	q := x / by
	if x%by < 0 {
		q--
	}
	return q
}

// span returns the number of a time's tile, and those of the first and the last page that its row looks at. Its own tile is in the last.
func (g *group) span(ms int64) (tile, first, last int64) {
	tile = floor(ms, g.tile)
	return tile, floor(tile-g.tiles, pageTiles), floor(tile, pageTiles)
}

// until returns the time after which nobody looks at a page any more.
func (g *group) until(page int64) int64 {
	if g.ring > 0 {
		return ringLasts * hour
	}
	return (page+1)*pageTiles*g.tile + g.horizon
}

// see adds row i to its own page, the last one of pages, and makes the columns of a group of all of them. The first one has the
// number first. Others may be nil, since nothing was in them; its own is where there is no room for it.
func (p *Plan) see(m *making, group, i int, pages [][]float32, first, tile int64) {
	g := &p.groups[group]
	own := pages[len(pages)-1]
	if own == nil {
		m.Forgotten += int64(len(g.columns))
		for _, c := range g.columns {
			m.made[c].valid[i] = false
		}
		return
	}
	m.totals, m.kepts = resize(m.totals, len(g.windows)), resize(m.kepts, len(g.windows))
	g.looks(m.kepts, pages, first, tile, m.times[i], true)
	m.Beyond += g.add(own, int(tile-floor(tile, pageTiles)*pageTiles), &m.groups[group], i)
	g.looks(m.kepts, pages, first, tile, m.times[i], false)
	for k := range g.windows {
		if g.measures[g.windows[k].measure].keep == keepNone {
			m.totals[k] = g.total(&g.windows[k], pages, first, tile)
		}
	}
	p.fill(m, g, i)
}

// looks fills in the windows of measures that keep values: those that a row is no part of before it is added, the others after that.
func (g *group) looks(all []kept, pages [][]float32, first, tile, ms int64, before bool) {
	for k := range g.windows {
		if m := &g.measures[g.windows[k].measure]; m.keep != keepNone && m.keep.before() == before {
			all[k] = m.look(&g.windows[k], pages, first, tile, ms)
		}
	}
}

// fill makes the columns of a group for row i of what its windows have.
func (p *Plan) fill(m *making, g *group, i int) {
	for _, c := range g.columns {
		if of := &p.columns[c]; of.kind == kindKept {
			m.made[c].keep(i, &g.measures[of.measure], m.kepts[of.window], m.times[i])
		} else {
			m.made[c].set(i, of, m.totals[of.window])
		}
	}
}

// add adds row i to a tile of a page, and returns how many of its numbers the tile has no room for.
func (g *group) add(page []float32, tile int, r *reading, i int) (beyond int64) {
	if r.repeats(i) {
		return 0
	}
	for k := range g.measures {
		m, x := &g.measures[k], 0.0
		if m.keep != keepNone {
			m.put(page[m.at:], tile, &r.raws[k], i)
			continue
		}
		if r.values[k] != nil {
			if x = r.values[k][i]; x != x {
				continue
			}
		}
		if !m.add(page[m.at:], tile, x, r.wholeSums) {
			beyond++
		}
	}
	return beyond
}

// add adds a value to a tile of what a page has of the measure, and reports whether there was room.
func (m *measure) add(page []float32, tile int, x float64, wholeSums bool) bool {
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
		s := sumOf(w) + x
		if s >= most || s <= -most {
			return false
		}
		setSum(w, s)
	}
	*count++
	return true
}

// total is how many values a window has, and their sum: what its first words hold, and its second ones.
type total struct {
	count     int64
	high, low float64
}

func (t *total) add(o total) { t.count, t.high, t.low = t.count+o.count, t.high+o.high, t.low+o.low }

func (t *total) sum() float64 { return t.high*high + t.low }

// total reads a window of a row whose tile is the last one. The first of pages, some of which may be nil, has the number first.
func (g *group) total(w *window, pages [][]float32, first, tile int64) (t total) {
	at := g.measures[w.measure].at
	for k, page := range pages {
		if page == nil {
			continue
		}
		if from, to := w.covers(tile, first+int64(k)); from < to {
			t.take(page[at:], from, to, w.summed)
		}
	}
	return t
}

// covers returns which tiles of a page a window sees of a row whose tile is given: [from, to).
func (w *window) covers(tile, page int64) (from, to int) {
	begin := page * pageTiles
	return int(max(0, tile-w.tiles-begin)), int(min(pageTiles, tile+1-begin))
}

// take adds what a page has of a measure in some tiles. No tile has more than a 32-bit number can add up 16 times.
func (t *total) take(page []float32, from, to int, summed bool) {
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

// set makes the value of row i of what its window has.
func (to *made) set(i int, c *column, of total) {
	count := of.count
	to.valid[i] = c.kind == kindCount || count > 0
	switch {
	case c.kind == kindCount:
		to.whole[i] = count
	case c.kind == kindSum && c.whole:
		high, low := int64(of.high), int64(of.low)
		if to.typ.ID() == arrow.INT64 && (float64(high) != of.high || float64(low) != of.low) {
			to.decimals()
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

// decimals makes sums of whole numbers others: the topic's column has decimals by now.
func (to *made) decimals() {
	to.typ, to.real = arrow.PrimitiveTypes.Float64, resize(to.real, len(to.whole))
	for i, v := range to.whole {
		to.real[i] = float64(v)
	}
}

// join puts the columns that were made behind those of rows.
func (p *Plan) join(m *making, rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if err := p.checkSize(m); err != nil {
		return nil, err
	}
	n, schema := rows.NumRows(), p.schema
	all := make([]arrow.Array, 0, p.schema.NumFields())
	as := func(i int, t arrow.DataType) { // a topic's column takes decimals by now, or one that is made of it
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
				return nil, missing(f.Name)
			}
			at = found[0]
		}
		if t := rows.Column(at).DataType(); source.Widens(f.Type, t) || source.Widens(t, f.Type) {
			as(i, t)
		} else if !arrow.TypeEqual(t, f.Type) {
			return nil, tidemill.Invalid("column %q has type %s where %s was planned for", "send the topic's own types", f.Name, t, f.Type)
		}
		all = append(all, rows.Column(at))
	}
	for i := range p.columns {
		a := p.array(m, i, n)
		defer a.Release()
		if t := a.DataType(); !arrow.TypeEqual(t, p.schema.Field(p.base+i).Type) {
			as(p.base+i, t)
		}
		all = append(all, a)
	}
	return array.NewRecordBatch(schema, all, n), nil
}

// array returns n values of a column that was made, in the memory that they were made in: the next ones come elsewhere.
func (p *Plan) array(m *making, column int, n int64) arrow.Array {
	c := &m.made[column]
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
		data := c.list.data(t, buffers[0], nulls)
		defer data.Release()
		return array.MakeFromData(data)
	}
	data := array.NewData(t, int(n), buffers, nil, nulls, 0)
	defer data.Release()
	return array.MakeFromData(data)
}
