package lookup

import (
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// inputOf returns the rows of a text such as "id ts:date; 1 2026-01-31". A column holds integers unless it has a type, and - is null.
func inputOf(t *testing.T, text string) Input {
	t.Helper()
	types := map[string]arrow.DataType{
		"": arrow.PrimitiveTypes.Int64, "date": arrow.FixedWidthTypes.Date32, "text": arrow.BinaryTypes.String,
		"instant": arrow.FixedWidthTypes.Timestamp_ms, "local": &arrow.TimestampType{Unit: arrow.Millisecond},
	}
	lines := strings.Split(text, ";")
	var fields []arrow.Field
	for word := range strings.FieldsSeq(lines[0]) {
		name, typ, _ := strings.Cut(word, ":")
		fields = append(fields, arrow.Field{Name: name, Type: types[typ], Nullable: true})
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	for _, line := range lines[1:] {
		for c, value := range strings.Fields(line) {
			if value == "-" {
				b.Field(c).AppendNull()
			} else if err := b.Field(c).AppendValueFromString(value); err != nil {
				t.Fatal(err)
			}
		}
	}
	rows := b.NewRecordBatch()
	return Input{Schema: rows.Schema(), Sample: func(_ int64, visit func(arrow.RecordBatch)) error {
		visit(rows)
		return nil
	}}
}

func TestPlainJoinsAreMadeAsOfTheEvent(t *testing.T) {
	const orders = "customer ts:date; 1 2026-03-01; 2 2026-03-02"
	for _, c := range []struct {
		name, events, table string
		want                string // the comparison, or a part of the error
	}{
		{"dates", orders, "id changed:date; 1 2026-01-01; 1 2026-03-05", "changed <= ts"},
		{"text", orders, "id stand:text; 1 2026-01-01; 1 2026-03-05T10:00:00Z", "stand <= ts"},
		{"Unix times", orders, "id updatedAt; 1 1700000000; 1 1800000000", "updatedAt <= ts"},
		{"Unix times under any name", orders, "id phone blocked_on; 1 1900000000 1772500000", "blocked_on <= ts"},
		{"digits", orders, "id d; 1 20260101; 1 20260305", "d <= ts"},
		{"validity", orders, "id birth:date valid_from:date valid_to:date; 1 1990-01-01 2026-01-01 2026-03-05; 1 1990-01-01 2026-03-05 9999-12-31", "valid_from <= ts"},
		{"outcomes", orders, "id ts:date; 1 2026-03-05", "ts <= ts"},
		{"late signup", orders, "id signup:date; 1 2026-01-01; 2 2026-04-01", "signup <= ts"},
		{"empty", orders, "id created:date updated:date", "updated <= ts"},
		{"sorted events", "customer born:date ts:date; 1 1990-01-01 2026-03-01; 2 1980-01-01 2026-03-02", "id at:date; 1 2026-01-01; 1 2026-03-05", "at <= ts"},

		{"no times", orders, "id phone tier:text; 1 1700000000 gold", " <= "},
		{"attributes", orders, "id signup:date expires:date closed:date; 1 2026-01-01 2030-01-01 -; 2 2026-01-01 2031-01-01 2026-02-01", " <= "},
		{"events without a time", "customer; 1", "id changed:date; 1 2026-01-01", " <= "},

		{"export", orders, "id exported:date; 1 2026-06-01; 2 2026-06-01", "later than nearly all events"},
		{"overwritten", orders, "id updated:date; 1 2026-01-01; 2 2026-06-01", "only the latest row"},
		{"filled in", orders, "id closed:date; 1 -; 2 2026-06-01", "lack closed"},
		{"only ends", orders, "id expires:date; 1 2026-06-01; 1 2027-06-01", "may not be the time"},
		{"empty and ambiguous", orders, "id opened:date seen:date", "no rows yet"},
		{"history without event time", "customer; 1", "id changed:date; 1 2026-01-01; 1 2026-03-05", "no single time"},
	} {
		r := Resolver{Events: inputOf(t, c.events), Job: new(tidemill.Spec)}
		plain := tidemill.Lookup{Name: "c", Topic: "customers", Keys: []string{"id"}, By: []string{"customer"}}
		l, err := r.Resolve(plain, r.Events.Schema, inputOf(t, c.table))
		if got := l.Time + " <= " + l.At; (err == nil && got != c.want) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %q, %v; want %q", c.name, got, err, c.want)
		}
		plain.Current = true
		if l, err = r.Resolve(plain, r.Events.Schema, inputOf(t, c.table)); err != nil || l.Time != "" {
			t.Errorf("%s without history: %+v, %v", c.name, l, err)
		}
	}
}

// loadLookup resolves a look-up, and returns it with the events and its table. inputOf describes the texts.
func loadLookup(t *testing.T, l tidemill.Lookup, at tidemill.TimeSpec, events, table string) (_ tidemill.Lookup, rows arrow.RecordBatch, loaded *Table) {
	t.Helper()
	r, theirs := Resolver{Events: inputOf(t, events), Job: &tidemill.Spec{Time: at}}, inputOf(t, table)
	l = must(r.Resolve(l, r.Events.Schema, theirs))
	loaded = must(NewTable(DefinitionOf(&l), theirs.Schema))
	_ = theirs.Sample(0, func(batch arrow.RecordBatch) {
		if err := loaded.Add(batch, Origin{}); err != nil {
			t.Fatal(err)
		}
	})
	_ = r.Events.Sample(0, func(batch arrow.RecordBatch) { rows = batch })
	return l, rows, loaded
}

func TestSubqueriesCountTheRowsOfTheirDays(t *testing.T) {
	const week = 7 * 24 * time.Hour // the clocks of London go back on 25 October 2026
	for _, c := range []struct {
		events, table string
		within        time.Duration // 0 for a subquery without a time
	}{
		{"customer ts; 1 20260301; 1 20260310", "id at:date; 1 2026-02-28; 1 2026-03-01; 1 2026-03-02", 0},
		{"customer ts; 1 20260301; 1 20260399; 2 5; 2 6", "id ts; 1 7; 1 20260300; 1 20260302", 0}, // seconds from an arbitrary start
		{"customer ts; 1 20261026; 1 20261027", "id at; 1 20261018; 1 20261019; 1 20261020; 1 20261027; 1 20261027", week},
		{"customer ts:date; 1 2026-03-30; 1 2026-03-31", "id at:date; 1 2026-03-23; 1 2026-03-24; 1 2026-03-31; 1 2026-03-31", week},
	} {
		l := tidemill.Lookup{Name: "n", Topic: "logins", Keys: []string{"id"}, By: []string{"customer"}, Aggregate: &tidemill.LookupAggregate{Function: "count", Within: c.within}}
		if c.within > 0 {
			l.Time, l.At = "at", "ts"
		}
		l, rows, table := loadLookup(t, l, tidemill.TimeSpec{Column: "ts", Zone: "Europe/London"}, c.events, c.table)
		joined, _, err := NewJoiner([]tidemill.Lookup{l}, rows.Schema()).Join([]*Table{table}, Events{Rows: rows})
		if err != nil {
			t.Fatal(err)
		}
		if n := column(joined, "n"); n.ValueStr(0) != "2" || n.ValueStr(1) != "3" {
			t.Errorf("%s: the counts are %v, want 2 and 3", c.events, n)
		}
	}
}

func TestJoinedRowsHaveTheSchemaOfExtend(t *testing.T) {
	l := tidemill.Lookup{Name: "c", Topic: "customers", Keys: []string{"id"}, By: []string{"customer"}}
	l, rows, table := loadLookup(t, l, tidemill.TimeSpec{}, "customer; 1", "tier:text id age; gold 1 40")
	joined, _, err := NewJoiner([]tidemill.Lookup{l}, rows.Schema()).Join([]*Table{table}, Events{Rows: rows})
	if want := must(Extend(rows.Schema(), &l, table.Schema())); err != nil || !joined.Schema().Equal(want) {
		t.Errorf("got %v, %v; want %v", joined, err, want)
	}
}
