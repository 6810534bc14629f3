package lookup

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// # Stored record
//
// The key tables.MODEL in the records bucket lists the tables that a model's versions read, as a JSON array of definitions. Their topics
// are kept while it exists.

// DeletedColumn is the column that marks a row of a table as the deletion of its key.
const DeletedColumn = "__deleted"

// A Definition is the part of a Lookup that determines the contents of its Table.
type Definition struct {
	Topic   string   `json:"topic"`
	Keys    []string `json:"keys"`
	Time    string   `json:"time,omitempty"`
	Zone    string   `json:"zone,omitempty"`
	Columns []string `json:"columns,omitempty"` // the columns that are kept
	// Query selects the rows and the value of an aggregate. It is nil for a table.
	Query *AggregateQuery `json:"query,omitempty"`
	// Reach is how long before an event's time its look-ups may read.
	Reach time.Duration `json:"reach,omitempty"`
	// End is the look-up's End less its Back, so that both ends of a row are compared with the same time.
	End tidemill.LookupEnd `json:"end,omitzero"`
	// LocalDates and DigitDates are those of the look-up.
	LocalDates bool `json:"local_dates,omitempty"`
	DigitDates bool `json:"digit_dates,omitempty"`
}

func (d *Definition) rowsEnd() bool { return d.End.Column != "" }

// An AggregateQuery is the part of a tidemill.LookupAggregate that determines the contents of its Table.
type AggregateQuery struct {
	Where    string
	Function join.Function
	Value    string
	Zone     string `json:",omitempty"`
}

// MarshalJSON implements json.Marshaler. The text is frozen, because its hash names checkpoints and holds on topics.
func (q AggregateQuery) MarshalJSON() ([]byte, error) {
	type plain AggregateQuery
	members, err := json.Marshal(plain(q))
	if err != nil {
		return nil, err
	}
	return fmt.Appendf(nil, `{"Rules":5,%s,"Default":0,"HasDefault":false,"Negate":false}`, members[1:len(members)-1]), nil
}

// joinQuery returns the query that reads the table's rows. A checkpoint serves jobs and versions of any age, so LOG_TEMPLATE
// gives the same result for all of them.
func (q *AggregateQuery) joinQuery() *join.Query {
	return &join.Query{Former: tidemill.Former{CutTracebacks: true}, Zone: q.Zone, Where: q.Where, Function: q.Function, Value: q.Value}
}

// DefinitionOf returns the definition of the Table that l reads.
func DefinitionOf(l *tidemill.Lookup) Definition {
	d := Definition{Topic: l.Topic, Keys: l.Keys, Time: l.Time, Zone: l.Zone, LocalDates: l.LocalDates, DigitDates: l.DigitDates, Reach: l.Back + l.History}
	if a := l.Aggregate; a != nil {
		d.Query = &AggregateQuery{Where: a.Where, Value: a.Value, Function: join.Function(a.Function), Zone: a.Zone}
		d.Reach += a.Within
		return d
	}
	if l.End.Column != "" {
		d.End = l.End
		d.End.Offset -= l.Back
	}
	for _, c := range l.Columns {
		d.Columns = append(d.Columns, c.Column)
	}
	slices.Sort(d.Columns)
	d.Columns = slices.Compact(d.Columns)
	return d
}

// A Table holds the rows of a topic by key. It is safe for concurrent use.
type Table struct {
	def         Definition
	fields      []arrow.Field // the kept columns
	timeColumns []string      // the topic's timestamps and dates
	timeField   arrow.Field   // the column def.Time, if there is one

	adding sync.Mutex // guards the next three fields
	zone   *zone.Converter
	reader *join.Reader  // computes the values of an aggregate
	schema *arrow.Schema // the schema that reader was made for

	mu sync.RWMutex
	// The field single has all keys of a table. The row of a key with more than one is "", and its rows are in several. The keys of an
	// aggregate are only in several.
	single  keyIndex
	several map[uint64]*history
	touched []*history // histories with rows that are not in order yet
	stats   Stats
	// horizon is the time before which the rows of an aggregate, or the rows that had ended, were dropped.
	horizon int64
	pruneAt int64 // value of stats.HistoryBytes from which Prune has work
	floor   Floor // the floor of the last Prune that found too much history, less the definition's reach; at first noFloor

	hasBarriers bool // whether a row may have flagBarrier
}

// history holds the rows of a key.
type history struct {
	rows    []row
	ordered int // number of rows at the start of rows that are in order
	// arrivalsFall is true if some row arrived before the row that precedes it.
	arrivalsFall bool
	blocks       [][]summary // for an aggregate, the summaries of its blocks, by level
	latestEnds   []int64     // if the table's rows end, element i is the latest end among rows[:i+1]
}

// Stats describes a Table.
type Stats struct {
	Keys, Rows int64 // present numbers of keys and of rows
	// Bytes estimates its memory. HistoryBytes is the part for all rows except the first of each key.
	Bytes, HistoryBytes int64
	// Oldest and Newest are the extremes of the times that were added. Oldest > Newest if there were none.
	Oldest, Newest int64
	// Unusable counts the rows without a key or a time.
	Unusable int64
	// Replaced counts the rows that replaced a row with the same key and time and other values. ReplacedKey is the key of the first.
	Replaced    int64
	ReplacedKey string
	SomeKey     string // the first key that was added
}

// Estimates of the memory besides the rows' own bytes.
const (
	rowOverhead     = 24  // a slot in a slice, and the rounding of an allocation
	keyOverhead     = 32  // a slot in the keyIndex
	historyOverhead = 128 // a history, and its slot in a map
)

// AggregateBytes estimates Stats.Bytes for the table of an aggregate. Each row holds a time and a value.
func AggregateBytes(rows, keys int) int64 {
	return int64(rows)*(16+rowOverhead) + int64(keys)*(keyOverhead+historyOverhead)
}

// ErrTypeChanged means that a kept column has a wider type now. The table must be read again.
var ErrTypeChanged = errors.New("the type of a column has changed")

// NewTable returns an empty table for a topic with the given columns.
func NewTable(def Definition, schema *arrow.Schema) (*Table, error) {
	t := &Table{def: def, timeColumns: timeColumns(schema), several: map[uint64]*history{}, horizon: math.MinInt64, pruneAt: MaxHistoryBytes, floor: noFloor}
	t.stats.Oldest, t.stats.Newest = math.MaxInt64, math.MinInt64
	for _, name := range slices.Concat(def.Keys, def.Columns, []string{def.Time, def.End.Column}) {
		if name != "" && !schema.HasField(name) {
			return nil, tidemill.Invalid("table %s has no column %q", "give the table that the model was trained with", def.Topic, name)
		}
	}
	for _, name := range def.Columns {
		t.fields = append(t.fields, schema.Field(schema.FieldIndices(name)[0]))
	}
	t.timeField, _ = colname.Field(schema, def.Time)
	var err error
	t.zone, err = zone.New(def.Zone)
	return t, err
}

// Schema returns the columns that the table keeps.
func (t *Table) Schema() *arrow.Schema { return arrow.NewSchema(t.fields, nil) }

// Stats returns the table's present figures.
func (t *Table) Stats() Stats {
	t.mu.RLock()
	defer t.mu.RUnlock()
	s := t.stats
	s.Keys = int64(max(t.single.keys, len(t.several)))
	s.Bytes += keyOverhead * s.Keys
	return s
}

func column(batch arrow.RecordBatch, name string) arrow.Array {
	if at := batch.Schema().FieldIndices(name); len(at) > 0 {
		return batch.Column(at[0])
	}
	return nil
}

// Add adds the next rows of a partition.
func (t *Table) Add(batch arrow.RecordBatch, o Origin) error {
	n := int(batch.NumRows())
	var parts []arrow.Array
	for _, name := range t.def.Keys {
		parts = append(parts, column(batch, name))
	}
	keys := HashKeys(parts, n)
	encoded, unusable, err := t.encode(batch, keys, &o)
	if err != nil {
		return err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.stats.Unusable += unusable
	deleteTimes := t.deleteTimes(batch)
	for i, r := range encoded {
		if r == "" {
			continue
		}
		if deleteTimes != nil {
			r = t.orderAroundDeletes(keys[i], r, deleteTimes, i)
		}
		if t.stats.SomeKey == "" {
			t.stats.SomeKey = keyText(parts, i)
		}
		if t.def.Time != "" {
			t.stats.Oldest, t.stats.Newest = min(t.stats.Oldest, r.time()), max(t.stats.Newest, r.time())
		}
		if o.Following > maxHistoryRows && t.replaceAtOnce(keys[i], r) {
			continue
		}
		if t.insert(keys[i], r) {
			t.stats.Replaced++
			if t.stats.ReplacedKey == "" {
				t.stats.ReplacedKey = keyText(parts, i)
			}
		}
	}
	t.orderTouched()
	return nil
}

// keyText returns the key of row i for messages.
func keyText(parts []arrow.Array, i int) string {
	texts := make([]string, len(parts))
	for k, part := range parts {
		texts[k] = part.ValueStr(i)
	}
	return strings.Clone(strings.Join(texts, ", "))
}

// FirstTime returns the time of the first row of a batch that has one, whether or not the table keeps that row.
func (t *Table) FirstTime(batch arrow.RecordBatch) (ms int64, ok bool) {
	if t.def.Time == "" {
		return 0, false
	}
	t.adding.Lock()
	defer t.adding.Unlock()
	for _, at := range t.timesIn(batch, t.def.Time) {
		if at != feature.NoTime {
			return at, true
		}
	}
	return 0, false
}

// encode returns the rows of a batch, with "" for those that no event can get. It also counts the rows without a key or a time.
func (t *Table) encode(batch arrow.RecordBatch, keys []uint64, o *Origin) (encoded []row, unusable int64, err error) {
	t.adding.Lock()
	defer t.adding.Unlock()
	var columns []arrow.Array
	for _, f := range t.fields {
		c := column(batch, f.Name)
		if !arrow.TypeEqual(c.DataType(), f.Type) {
			return nil, 0, ErrTypeChanged
		}
		columns = append(columns, c)
	}
	var times []int64
	if t.def.Time != "" {
		times = t.timesIn(batch, t.def.Time)
	}
	numbers, accepted, err := t.aggregateInputs(batch)
	if err != nil {
		return nil, 0, err
	}

	deleted := column(batch, DeletedColumn)
	ends := t.endsOf(batch)
	deleteTimes := t.deleteTimes(batch)
	encoded = make([]row, len(keys))
	var b []byte
	for i, key := range keys {
		at := int64(timeless)
		if times != nil {
			at = times[i]
		}
		if at == feature.NoTime && deleteTimes != nil && deleteTimes.IsValid(i) {
			at = deleteTimes.Value(i)
		}
		switch {
		case key == NoKey || times != nil && at == feature.NoTime:
			unusable++
			continue
		case t.def.Query != nil && !accepted[i]:
			continue
		case t.def.Query != nil:
			b = binary.LittleEndian.AppendUint64(o.appendHeader(b[:0], i, at, 0), math.Float64bits(numbers[i]))
		case deleted != nil && isTrue(deleted, i):
			b = o.appendHeader(b[:0], i, at, flagDeleted)
		default:
			b = o.appendHeader(b[:0], i, at, 0)
			if ends != nil && ends[i] != endless {
				b[flagsAt] |= flagEnd
				b = binary.LittleEndian.AppendUint64(b, uint64(ends[i]))
			}
			for _, c := range columns {
				b = appendValue(b, c, i)
			}
		}
		encoded[i] = row(b)
	}
	return encoded, unusable, nil
}

// isTrue reports whether value i is true, 1 or the text "true", which Debezium writes into flattened records.
func isTrue(a arrow.Array, i int) bool {
	if a.IsNull(i) {
		return false
	}
	text := a.ValueStr(i)
	return strings.EqualFold(text, "true") || text == "1"
}

// aggregateInputs returns the value of each row for an aggregate, and whether its condition accepts the row.
func (t *Table) aggregateInputs(batch arrow.RecordBatch) (numbers []float64, accepted []bool, err error) {
	if t.def.Query == nil {
		return nil, nil, nil
	}
	if t.schema == nil || !rows.Same(t.schema, batch.Schema()) {
		if t.reader, err = join.NewReader(t.def.Query.joinQuery(), batch.Schema()); err != nil {
			return nil, nil, err
		}
		t.schema = batch.Schema()
	}
	return t.reader.Values(batch)
}

// insert adds a row, and reports whether it replaces one with other values. The caller holds mu, and calls orderTouched before it
// unlocks it.
func (t *Table) insert(key uint64, r row) (replaces bool) {
	var h *history
	if t.def.Query != nil {
		if r.time() < t.horizon {
			return false
		}
		if h = t.several[key]; h == nil {
			h = t.newHistory(key)
		}
	} else if h, replaces = t.insertSingle(key, r); h == nil {
		return replaces
	}
	if h.ordered == len(h.rows) {
		t.touched = append(t.touched, h)
	}
	h.rows = append(h.rows, r)
	t.count(r, 1, true)
	return false
}

// insertSingle adds a row of a table unless its key then has several. In that case it returns the history to which the row must be added.
func (t *Table) insertSingle(key uint64, r row) (h *history, replaces bool) {
	place, known := t.single.at(key)
	if !known {
		*place = r
		t.count(r, 1, false)
		return nil, false
	}
	first := *place
	if first == "" {
		h = t.several[key]
		first = h.rows[0]
	}
	order := compareRows(r, first)
	switch {
	case order < 0 && first.has(flagTruncated):
		return nil, false
	case h != nil:
		return h, false
	case r.time() != first.time() || r.has(flagArrival) || first.has(flagArrival):
		h = t.newHistory(key)
		*place, h.rows, h.ordered = "", append(make([]row, 0, 2), first), 1
		return h, false
	case order >= 0: // no event can get the row that loses
		*place = r
		if first.has(flagTruncated) {
			*place = r.truncated()
		}
		t.count(first, -1, false)
		t.count(r, 1, false)
	}
	return nil, r.values() != first.values()
}

func (t *Table) newHistory(key uint64) *history {
	h := new(history)
	t.several[key] = h
	t.countHistories(1)
	return h
}

// count adds a row to the table's figures, or with a sign of -1 removes it.
func (t *Table) count(r row, sign int64, isHistory bool) {
	size := sign * int64(len(r)+rowOverhead)
	t.stats.Rows += sign
	t.stats.Bytes += size
	if isHistory {
		t.stats.HistoryBytes += size
	}
}

func (t *Table) countHistories(n int64) {
	t.stats.Bytes += n * historyOverhead
	t.stats.HistoryBytes += n * historyOverhead
}

// orderTouched merges the rows that insert has appended with the earlier rows of their keys.
func (t *Table) orderTouched() {
	for _, h := range t.touched {
		changed := h.merge()
		for i := max(1, changed); i < len(h.rows) && !h.arrivalsFall; i++ {
			h.arrivalsFall = h.rows[i].arrival() < h.rows[i-1].arrival()
		}
		if t.def.Query != nil {
			h.summarizeFrom(changed)
		}
		if t.def.rowsEnd() {
			h.indexEndsFrom(changed)
		}
	}
	clear(t.touched)
	t.touched = t.touched[:0]
}

// merge puts all rows in order, and returns the first position that has changed.
func (h *history) merge() int {
	n := h.ordered
	h.ordered = len(h.rows)
	slices.SortStableFunc(h.rows[n:], compareRows)
	if n == 0 || compareRows(h.rows[n-1], h.rows[n]) <= 0 {
		return n
	}
	added := slices.Clone(h.rows[n:])
	for k, r := range slices.Backward(added) {
		at := sort.Search(n, func(i int) bool { return compareRows(h.rows[i], r) > 0 })
		copy(h.rows[at+k+1:], h.rows[at:n])
		h.rows[at+k] = r
		n = at
	}
	return n
}
