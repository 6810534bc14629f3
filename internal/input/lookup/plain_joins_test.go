package lookup

import (
	"strconv"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// inputOf returns the rows of a text such as "id ts:date; 1 2026-01-31". A column holds integers unless it has a type, and - is null.
func inputOf(t *testing.T, text string) Input {
	t.Helper()
	types := map[string]arrow.DataType{"": arrow.PrimitiveTypes.Int64, "date": arrow.FixedWidthTypes.Date32, "text": arrow.BinaryTypes.String}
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

func TestASubqueryWithoutATimeCountsNoLaterRows(t *testing.T) {
	for _, c := range []struct{ events, table string }{
		{"customer ts; 1 20260301; 1 20260310", "id at:date; 1 2026-02-28; 1 2026-03-01; 1 2026-03-02"},
		{"customer ts; 1 20260301; 1 20260399; 2 5; 2 6", "id ts; 1 7; 1 20260300; 1 20260302"}, // seconds from an arbitrary start
	} {
		events, rows := inputOf(t, c.events), inputOf(t, c.table)
		r := Resolver{Events: events, Job: &tidemill.Spec{Time: tidemill.TimeSpec{Column: "ts", Zone: "Asia/Tokyo"}}}
		count := tidemill.Lookup{Name: "n", Topic: "logins", Keys: []string{"id"}, By: []string{"customer"}, Aggregate: &tidemill.LookupAggregate{Function: "count"}}
		l, err := r.Resolve(count, events.Schema, rows)
		if err != nil {
			t.Fatal(err)
		}
		table, err := NewTable(DefinitionOf(&l), rows.Schema)
		if err != nil {
			t.Fatal(err)
		}
		_ = rows.Sample(0, func(batch arrow.RecordBatch) { err = table.Add(batch, Origin{}) })
		_ = events.Sample(0, func(batch arrow.RecordBatch) {
			joined, _, failure := NewJoiner([]tidemill.Lookup{l}, events.Schema).Join([]*Table{table}, Events{Rows: batch})
			if err != nil || failure != nil {
				t.Fatal(err, failure)
			}
			for i, want := range []int{2, 3} {
				if got := column(joined, "n").ValueStr(i); got != strconv.Itoa(want) {
					t.Errorf("%s: event %d counts %s rows, want %d", c.events, i, got, want)
				}
			}
		})
	}
}
