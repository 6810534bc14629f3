package windowed

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// In a job with updates.id, several records belong to one row. The first record is added to the windows, as a row of
// any other job is. A later record adds only its label, and gets the aggregates that the first record had, because the
// request for the row was made at that time.
//
// The plan's last group has no columns. It keeps one page per id, which holds:
//
//	the row's state | 1 if its label was added | the value of each aggregate column

// States of a row.
const (
	rowUnseen = iota
	rowSeen   // the first record has been added to the windows
	rowStored // the page also holds the first record's aggregates
)

const (
	updatesHead = 2
	// numberWords is the size of a stored number: three words as writeStoredValue writes them, and 1 if the number is a float.
	numberWords = 4
)

// updatesTable is the name prefix of the table that holds the first records' aggregates.
const updatesTable = "updates."

// CountsFirstRecordOnly reports whether the job's windowed aggregates count a row at its first record.
func CountsFirstRecordOnly(s *tidemill.Spec) bool {
	return len(s.Updates.ID) > 0 && s.Time.Column != "" && s.Remembers()
}

// firstRecordRetention returns how long after a row's event time its first record is remembered. A record that comes later is a
// new row.
func firstRecordRetention(s *tidemill.Spec) time.Duration {
	if delay := s.Label.Delay.Time; delay > 0 {
		return 2*delay + day
	}
	return 30 * day
}

// addFirstRecordGroup adds the group that remembers first records. The other groups must have been laid out.
func (p *Plan) addFirstRecordGroup() {
	g := aggregateGroup{by: p.spec.Updates.ID, tile: 1, words: updatesHead, wait: (firstRecordRetention(p.spec) + p.LongestBounded()).Milliseconds()}
	what := fmt.Appendf(nil, "updates %q", g.by)
	for _, c := range p.columnsStoredForUpdates() {
		of := &p.columns[c]
		g.words += p.wordsPerStoredValue(c)
		what = fmt.Appendf(what, " %v %d", *of, p.groups[of.group].seed)
	}
	g.seed = xxh3.Hash(what)
	// A warm start reuses no pages unless it can reuse these, because they decide which records the others count.
	p.counts += fmt.Sprintf(" %q %d", p.spec.Updates.Where, g.seed)
	p.groups = append(p.groups, g)
}

// hasFirstRecordGroup reports whether the last group remembers first records.
func (p *Plan) hasFirstRecordGroup() bool {
	return len(p.groups) > 0 && p.groups[len(p.groups)-1].wait > 0
}

// columnsStoredForUpdates returns the indexes of the columns whose values are stored for later records.
func (p *Plan) columnsStoredForUpdates() (columns []int) {
	for c := range p.columns {
		if !p.groups[p.columns[c].group].ids {
			columns = append(columns, c)
		}
	}
	return columns
}

// wordsPerStoredValue returns the number of words that a value of column c takes. A history takes one for its length, and then
// its values.
func (p *Plan) wordsPerStoredValue(c int) int {
	if h := p.groups[p.columns[c].group].history; h != nil {
		return 1 + h.n*(h.width-timeWords)
	}
	return numberWords
}

// firstOrUpdateRoles holds the roles of a batch's records in a job with updates.
type firstOrUpdateRoles struct {
	anonymous   []bool // whether each record lacks an id, and is therefore a row of its own
	labelled    []bool // whether each record has a label and satisfies the job's condition
	later       []bool // whether each record follows the first record of its row
	addsNoLabel []bool // whether each record has no label, or belongs to a row whose label was added before
}

// readRecordIDs reads the ids of a batch's records. labels is nil unless the plan reads labels.
func (p *Plan) readRecordIDs(m *batchState, rows arrow.RecordBatch, labels []float64) (err error) {
	k, n, u := len(p.groups)-1, int(rows.NumRows()), &m.records
	g, r := &p.groups[k], &m.groups[k]
	*u = firstOrUpdateRoles{make([]bool, n), make([]bool, n), make([]bool, n), make([]bool, n)}
	for i, y := range labels {
		u.labelled[i] = isNumber(y)
	}
	if labels != nil && !m.readOnly {
		for _, bad := range p.trained.excludedRows(rows) {
			u.labelled[bad.Row] = false
		}
	}
	if m.readOnly || slices.ContainsFunc(g.by, func(name string) bool { return !rows.Schema().HasField(name) }) {
		r.keys, u.anonymous = make([]uint64, n), slices.Repeat([]bool{true}, n)
		return nil
	}
	for _, name := range g.by {
		col := r.reader.normalizeMissing(rows.Column(rows.Schema().FieldIndices(name)[0]))
		feature.FillNulls(u.anonymous, col, true)
		col.Release()
	}
	r.keys, err = r.reader.hashKeys(g, g.seed, rows)
	return err
}

// classifyFirstOrUpdate decides whether record i is the first of its row. page is the row's page, or nil if it has none.
func (u *firstOrUpdateRoles) classifyFirstOrUpdate(i int, page []float32) {
	u.addsNoLabel[i] = !u.labelled[i]
	if page == nil || u.anonymous[i] {
		return
	}
	u.later[i] = page[0] != rowUnseen
	u.addsNoLabel[i] = u.addsNoLabel[i] || page[1] != 0
	page[0] = max(page[0], rowSeen)
	if u.labelled[i] {
		page[1] = 1
	}
}

// classifyFirstOrUpdate classifies record i by the pages in m.
func (p *Plan) classifyFirstOrUpdate(m *Pages, i int) {
	k := len(p.groups) - 1
	g := &p.groups[k]
	var page []float32
	if !m.records.anonymous[i] {
		if page = m.tables[g.table].findOrCreate(pageID(m.groups[k].keys[i], 0), m.times[i]+g.horizon, &m.clock); page == nil {
			m.Forgotten++
		}
	}
	m.records.classifyFirstOrUpdate(i, page)
}

// classifyBatchFirstOrUpdate classifies all records of a batch by the pulled pages of the last group. It returns the function that
// finds a record's page.
func (p *Plan) classifyBatchFirstOrUpdate(a *Asked, pages []float32) func(i int) []float32 {
	k := len(p.groups) - 1
	g := &p.groups[k]
	dim := p.tables[g.table].Dim
	own := make([][]float32, len(a.times))
	for i, ms := range a.times {
		own[i] = a.writablePage(pages, dim, a.last[k*len(a.times)+i], ms+g.horizon)
		a.records.classifyFirstOrUpdate(i, own[i])
	}
	return func(i int) []float32 { return own[i] }
}

// reuseFirstRecordAggregates stores the aggregates of the batch's first records, and gives later records those of their first. pageOf
// returns a record's page, or nil.
func (p *Plan) reuseFirstRecordAggregates(m *batchState, pageOf func(i int) []float32) {
	columns := p.columnsStoredForUpdates()
	computed := make([]historyBuilder, len(p.columns)) // a list cannot be changed in place, so histories are built again
	for _, c := range columns {
		if p.groups[p.columns[c].group].history != nil {
			computed[c] = m.outputs[c].list
			m.outputs[c].list.reset(len(m.times))
		}
	}
	for i := range m.times {
		var page []float32
		if !m.records.anonymous[i] {
			page = pageOf(i)
		}
		stores, loads := page != nil && page[0] == rowSeen, page != nil && page[0] == rowStored && m.records.later[i]
		at := updatesHead
		for _, c := range columns {
			to, h := &m.outputs[c], p.groups[p.columns[c].group].history
			switch {
			case h != nil && loads:
				to.loadList(i, h, page[at:])
			case h != nil:
				to.list.copyRow(&computed[c], i, h.bytes > 0)
				if stores {
					to.storeList(i, h, page[at:])
				}
			case loads:
				to.loadNumber(i, page[at:])
			case stores:
				to.storeNumber(i, page[at:])
			}
			at += p.wordsPerStoredValue(c)
		}
		if stores {
			page[0] = rowStored
		}
	}
}

func (to *outputColumn) storeNumber(i int, w []float32) {
	switch {
	case !to.valid[i]:
		writeStoredValue(w, 0, true)
	case to.typ.ID() == arrow.INT64:
		writeStoredValue(w, uint64(to.whole[i]), false) //nolint:gosec // the bits are converted back when they are loaded
	default:
		writeStoredValue(w, math.Float64bits(to.real[i]), false)
		w[3] = 1
	}
}

func (to *outputColumn) loadNumber(i int, w []float32) {
	bits, null := readStoredValue(w)
	to.valid[i] = !null
	whole := int64(bits) //nolint:gosec // storeNumber has converted these bits from an int64
	switch float := w[3] != 0; {
	case float && to.typ.ID() == arrow.INT64: // the topic's column has been widened
		to.convertSumsToFloats()
		fallthrough
	case float:
		to.real[i] = math.Float64frombits(bits)
	case to.typ.ID() == arrow.INT64:
		to.whole[i] = whole
	default:
		to.real[i] = float64(whole)
	}
}

func (to *outputColumn) storeList(i int, h *historyLayout, w []float32) {
	l, width := &to.list, h.width-timeWords
	first := int(l.rows[i])
	w[0] = float32(int(l.rows[i+1]) - first)
	for k := range int(w[0]) {
		slot := w[1+k*width:][:width]
		if h.bytes > 0 {
			writeTextToSlot(slot, l.text[l.ends[first+k]:l.ends[first+k+1]])
		} else {
			writeStoredValue(slot, l.bits[first+k], false)
		}
	}
}

func (to *outputColumn) loadList(i int, h *historyLayout, w []float32) {
	for k := range int(w[0]) {
		to.list.add(w[1+k*(h.width-timeWords):], h.bytes > 0)
	}
	to.valid[i] = w[0] > 0
	to.list.endRow()
}

// checkUpdatesSettings checks the job's updates settings.
func (c *checker) checkUpdatesSettings() {
	u := &c.s.Updates
	for k, name := range u.ID {
		path := fmt.Sprintf("updates.id[%d]", k)
		if t := c.inputColumnType(path, name); t != nil && !feature.Keyed(t) {
			c.addProblem(path, "use a number, a text or a time", "column %q is %s and cannot be an id", name, feature.DescribeType(t))
		}
	}
	if len(u.ID) == 1 && u.ID[0] == c.s.Dedup.Column {
		c.addProblem("dedup.column", "name a column that identifies the record, or leave dedup out", "dedup would skip each update, because %q is also updates.id", u.ID[0])
	}
	if len(u.ID) > 0 && c.s.Time.Column == "" && c.schema != nil {
		c.addProblem("updates.id", "name the column in time.column", "updates.id needs a column with the rows' event time")
	}
	for _, p := range expr.Problems(&tidemill.Spec{Stream: c.s.Stream, Where: u.Where, Former: c.s.Former}, c.schema) {
		c.problems = append(c.problems, feature.SpecProblem{Path: "updates.where", What: p.What, Remedy: p.Remedy, Line: p.Line, Column: p.Column})
	}
}
