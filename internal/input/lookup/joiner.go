package lookup

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Counts counts the outcomes of one Lookup. Each event is in one of Found, TooEarly and Unknown.
type Counts struct {
	Found    int64
	TooEarly int64 // events before the first row of their key
	Unknown  int64 // events whose key is missing, deleted or not in the table, or whose rows have ended
	Ended    int64 // the events in Unknown whose rows have ended
	SameTime int64 // events that got a row with their own time
	// Missed counts the events that a row was for, and that arrived before it. LatestMillis is the longest time from such a row's time
	// to its arrival.
	Missed       int64
	LatestMillis int64
}

// Add adds other counts.
func (c *Counts) Add(o Counts) {
	c.Found += o.Found
	c.TooEarly += o.TooEarly
	c.Unknown += o.Unknown
	c.Ended += o.Ended
	c.SameTime += o.SameTime
	c.Missed += o.Missed
	c.LatestMillis = max(c.LatestMillis, o.LatestMillis)
}

// Events returns the number of events.
func (c *Counts) Events() int64 { return c.Found + c.TooEarly + c.Unknown }

// A Joiner adds the columns of look-ups to events. It belongs to one goroutine.
type Joiner struct {
	// Counts holds the outcomes of the last call of Join, for each look-up.
	Counts []Counts

	lookups []tidemill.Lookup
	events  *arrow.Schema
	zones   map[string]*zone.Converter
	schema  *arrow.Schema // schema of the last result
	// onlyCounts is set if only Counts matters. Aggregates are then null, unless a later look-up reads them.
	onlyCounts bool
}

// NewJoiner returns a Joiner for events whose times are local or not, as they are in the schema events.
func NewJoiner(lookups []tidemill.Lookup, events *arrow.Schema) *Joiner {
	return &Joiner{lookups: lookups, events: events, Counts: make([]Counts, len(lookups)), zones: map[string]*zone.Converter{}}
}

// Events holds a batch of events, with their arrival times and the look-ups to skip.
type Events struct {
	Rows arrow.RecordBatch
	// Arrivals holds the append time of each event. If it is nil, the events see all rows of the tables.
	Arrivals []int64
	// Now is the time of events without one. If it is zero, such events match no row with a time.
	Now time.Time
	// Skip marks the look-ups whose columns are not needed. It may be nil.
	Skip []bool
}

// A Gap is an event whose look-up needs history that the table has dropped.
type Gap struct {
	Row   int
	Topic string
	Time  int64
}

// Err returns the refusal of the event.
func (g Gap) Err() error {
	return tidemill.Invalid("row %d needs topic %s as of %s, and that part of its history is no longer in memory",
		"give a later time, or give the joined columns; predict --join FILE reads them from the table's file",
		g.Row, g.Topic, time.UnixMilli(g.Time).UTC().Format(time.RFC3339))
}

// Join returns the events with the columns of the look-ups. tables holds the table of each. A column that the events have already keeps
// its values. The rows in gaps, which are in order, get nulls. The caller releases the result.
func (j *Joiner) Join(tables []*Table, e Events) (_ arrow.RecordBatch, gaps []Gap, err error) {
	own := int(e.Rows.NumCols())
	b := joinedBatch{Events: e, columns: slices.Clip(e.Rows.Columns())}
	defer func() { rows.ReleaseAll(b.columns[own:]) }()
	clear(j.Counts)
	for i := range j.lookups {
		l := &j.lookups[i]
		if e.Skip != nil && e.Skip[i] || !slices.ContainsFunc(l.Columns, b.lacks) {
			continue
		}
		if err := j.apply(&b, l, tables[i], &j.Counts[i]); err != nil {
			return nil, nil, err
		}
	}
	slices.SortStableFunc(b.gaps, func(a, b Gap) int { return a.Row - b.Row })
	gaps = slices.CompactFunc(b.gaps, func(a, b Gap) bool { return a.Row == b.Row })
	return array.NewRecordBatch(j.schemaOf(&b), b.columns, e.Rows.NumRows()), gaps, nil
}

// schemaOf returns the schema of the joined batch. It reuses the last one if it can, because readers cache their work by schema.
func (j *Joiner) schemaOf(b *joinedBatch) *arrow.Schema {
	events := b.Rows.Schema()
	same := j.schema != nil && j.schema.NumFields() == len(b.columns)
	for i := 0; same && i < len(b.columns); i++ {
		var f arrow.Field
		if i < events.NumFields() {
			f = events.Field(i)
		} else {
			f = b.added[i-events.NumFields()]
		}
		was := j.schema.Field(i)
		same = was.Name == f.Name && arrow.TypeEqual(was.Type, f.Type)
	}
	if !same {
		j.schema = arrow.NewSchema(append(events.Fields(), b.added...), nil)
	}
	return j.schema
}

// joinedBatch is a batch of events with the columns that it has got so far.
type joinedBatch struct {
	Events
	columns []arrow.Array // those of the events, then the added ones
	added   []arrow.Field
	gaps    []Gap
}

// column returns the named column, or nil.
func (b *joinedBatch) column(name string) arrow.Array {
	if i := slices.IndexFunc(b.added, func(f arrow.Field) bool { return f.Name == name }); i >= 0 {
		return b.columns[int(b.Rows.NumCols())+i]
	}
	if c := column(b.Rows, name); c != nil {
		return c
	}
	f, _ := colname.Field(b.Rows.Schema(), name)
	return column(b.Rows, f.Name)
}

func (b *joinedBatch) lacks(c tidemill.LookupColumn) bool { return !b.Rows.Schema().HasField(c.Name) }

// add adds a column, and takes over the reference to it.
func (b *joinedBatch) add(f arrow.Field, a arrow.Array) {
	b.added, b.columns = append(b.added, f), append(b.columns, a)
}

// apply adds the columns of one look-up.
func (j *Joiner) apply(b *joinedBatch, l *tidemill.Lookup, t *Table, counts *Counts) error {
	n := int(b.Rows.NumRows())
	parts := make([]arrow.Array, len(l.By))
	for k, name := range l.By {
		if parts[k] = b.column(name); parts[k] == nil {
			return tidemill.Invalid("the rows have no column %q, by which topic %s is joined", "add it, or give the joined columns", name, l.Topic)
		}
	}
	times, err := j.times(b, l)
	if err != nil {
		return err
	}
	keys, clock := HashKeys(parts, n), j.zones[l.Zone]
	if !l.LocalDays {
		clock = nil
	}

	var values []string
	var results []float64
	if l.Aggregate == nil {
		values = make([]string, n)
	} else {
		results = make([]float64, n)
	}
	needsValues := !j.onlyCounts || j.isReadByLookup(l)
	t.mu.RLock()
	for i, key := range keys {
		event, arrival := int64(timeless), int64(math.MaxInt64)
		if b.Arrivals != nil {
			arrival = b.Arrivals[i]
		}
		if times != nil && times[i] == feature.NoTime {
			key = NoKey
		} else if times != nil {
			event = times[i]
		}
		at := clock.AddMillis(event, -l.Back.Milliseconds())
		var (
			r, missed row
			s         summary
			o         = unknown
		)
		switch {
		case key == NoKey:
		case l.Aggregate != nil:
			from := clock.AddMillis(event, -(l.Back + l.Aggregate.Within).Milliseconds())
			var h *history
			if h, o = t.rowsSince(key, from); o == found && needsValues {
				s, missed = h.summarize(from, at, arrival)
			}
		default:
			r, missed, o = t.find(key, at, arrival)
		}
		if l.Aggregate != nil {
			results[i] = s.result(join.Function(l.Aggregate.Function), event)
		} else if r != "" {
			values[i] = r.values()
		}
		if o == dropped {
			b.gaps = append(b.gaps, Gap{i, l.Topic, at})
		}
		counts.count(o, r != "" && times != nil && !IsCalendar(l) && r.time() == times[i], missed)
	}
	t.mu.RUnlock()

	if l.Aggregate != nil {
		q := queryOf(l.Aggregate)
		for _, c := range l.Columns {
			if b.lacks(c) {
				b.add(arrow.Field{Name: c.Name, Type: q.Function.Type(), Nullable: true}, q.Column(results, nil))
			}
		}
		return nil
	}
	taken := make([]arrow.Array, len(t.fields))
	for k, f := range t.fields {
		taken[k] = takeColumn(f.Type, values)
	}
	defer rows.ReleaseAll(taken)
	for _, c := range l.Columns { // in the order of Extend
		if k := slices.IndexFunc(t.fields, func(f arrow.Field) bool { return f.Name == c.Column }); k >= 0 && b.lacks(c) {
			taken[k].Retain()
			b.add(joinedField(c.Name, t.fields[k]), taken[k])
		}
	}
	return nil
}

// isReadByLookup reports whether a column of l is a key or the time of another look-up.
func (j *Joiner) isReadByLookup(l *tidemill.Lookup) bool {
	return slices.ContainsFunc(j.lookups, func(other tidemill.Lookup) bool {
		return slices.ContainsFunc(l.Columns, func(c tidemill.LookupColumn) bool { return c.Name == other.At || slices.Contains(other.By, c.Name) })
	})
}

func (c *Counts) count(o outcome, sameTime bool, missed row) {
	switch o {
	case found:
		c.Found++
	case tooEarly:
		c.TooEarly++
	case unknown:
		c.Unknown++
	case expired:
		c.Unknown++
		c.Ended++
	case dropped:
	}
	if sameTime {
		c.SameTime++
	}
	if missed == "" {
		return
	}
	c.Missed++
	if missed.time() != timeless {
		c.LatestMillis = max(c.LatestMillis, missed.arrival()-missed.time())
	}
}

// times returns the time of each event, or nil if the look-up needs none.
func (j *Joiner) times(b *joinedBatch, l *tidemill.Lookup) ([]int64, error) {
	if l.At == "" {
		return nil, nil
	}
	a := b.column(l.At)
	switch {
	case a == nil && b.Now.IsZero():
		return nil, tidemill.Invalid("the rows have no column %q, as of which topic %s is joined", "add it, or give the joined columns", l.At, l.Topic)
	case a == nil:
		return slices.Repeat([]int64{b.Now.UnixMilli()}, int(b.Rows.NumRows())), nil
	}
	clock, known := j.zones[l.Zone]
	if !known {
		var err error
		if clock, err = zone.New(l.Zone); err != nil {
			return nil, fmt.Errorf("the join with topic %s: %w", l.Topic, err)
		}
		j.zones[l.Zone] = clock
	}
	f, _ := colname.Field(j.events, l.At)
	f.Type = a.DataType()
	times := EventTimes(l, f, a, clock)
	for i, t := range times {
		if t == feature.NoTime && !b.Now.IsZero() {
			times[i] = b.Now.UnixMilli()
		}
	}
	return times, nil
}

func queryOf(a *tidemill.LookupAggregate) join.Query {
	q := join.Query{Where: a.Where, Function: join.Function(a.Function), Value: a.Value, Negate: a.Negate}
	if a.Default != nil {
		q.Default, q.HasDefault = *a.Default, true
	}
	return q
}

// joinedField returns the field of a column that events get from column f of a table.
func joinedField(name string, f arrow.Field) arrow.Field {
	return arrow.Field{Name: name, Type: f.Type, Nullable: true, Metadata: rows.KeptMetadata(f)}
}
