package lookup

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

var date32 = arrow.FixedWidthTypes.Date32

// In New York, 9 March 2025 begins at 05:00 UTC and has 23 hours.
func TestDatesBeginInTheZone(t *testing.T) {
	for name, c := range map[string]struct {
		events, table arrow.DataType
		row           string
		times         []string
		want          string
	}{
		"instants": {millis, date32, "2025-03-09",
			[]string{"2025-03-09T04:59:59Z", "2025-03-09T05:00:00Z", "2025-03-10T03:59:59Z", "2025-03-10T04:00:00Z"}, "[(null) 7 7 (null)]"},
		"local times": {&arrow.TimestampType{Unit: arrow.Second}, date32, "2025-03-09",
			[]string{"2025-03-08T23:59:59", "2025-03-09T00:00:00", "2025-03-09T23:59:59", "2025-03-10T00:00:00"}, "[(null) 7 7 (null)]"},
		"dates of events": {date32, millis, "2025-03-09T05:00:00Z", []string{"2025-03-08", "2025-03-09", "2025-03-11"}, "[(null) 7 (null)]"},
		"only dates":      {date32, date32, "2025-03-09", []string{"2025-03-08", "2025-03-09", "2025-03-10"}, "[(null) 7 (null)]"},
	} {
		events, schema := schemaOf("ts", c.events), schemaOf("day", c.table, "v", arrow.PrimitiveTypes.Int64)
		l := tidemill.Lookup{Name: "t", Topic: "t", Time: "day", At: "ts", Zone: "America/New_York"}
		l.End = tidemill.LookupEnd{Column: "day", Offset: 24 * time.Hour}
		l = must(Resolve(l, events, schema))
		MarkLocalDates(&l, events, schema)
		table := must(NewTable(DefinitionOf(&l), schema))
		if err := table.Add(batchOf(t, schema, fmt.Sprintf(`{"day": %q, "v": 7}`, c.row)), Origin{}); err != nil {
			t.Fatal(err)
		}
		var objects []string
		for _, at := range c.times {
			objects = append(objects, fmt.Sprintf(`{"ts": %q}`, at))
		}
		joined, _, err := NewJoiner([]tidemill.Lookup{l}, events).Join([]*Table{table}, Events{Rows: batchOf(t, events, objects...)})
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(column(joined, "t.v")); got != c.want {
			t.Errorf("%s: the events get %s, want %s", name, got, c.want)
		}
	}
}

// A row's last day is the day before the next row of its key. The newest rows end on various days, so only that shows the leak.
func TestHindsightInAZone(t *testing.T) {
	for _, day := range []arrow.DataType{date32, &arrow.TimestampType{Unit: arrow.Second}} {
		schema := schemaOf("id", arrow.PrimitiveTypes.Int64, "first", day, "last", day)
		l := tidemill.Lookup{Name: "t", Topic: "t", Keys: []string{"id"}, By: []string{"who"}, Time: "first", At: "ts", Zone: "America/New_York"}
		l = must(Resolve(l, eventSchema, schema))
		MarkLocalDates(&l, eventSchema, schema)
		var objects []string
		for id := range 20 {
			objects = append(objects,
				fmt.Sprintf(`{"id": %d, "first": "2025-01-01", "last": "2025-01-%02d"}`, id, 5+id),
				fmt.Sprintf(`{"id": %d, "first": "2025-01-%02d", "last": "2025-02-%02d"}`, id, 6+id, 1+id))
		}
		table := must(NewTable(DefinitionOf(&l), schema))
		if err := table.Add(batchOf(t, schema, objects...), Origin{}); err != nil {
			t.Fatal(err)
		}
		if got := table.HindsightColumns(); !slices.Equal(got, []string{"last"}) {
			t.Errorf("%s: the columns that leak are %v", day, got)
		}
	}
}

// The clocks of New York go forward on 9 March 2025. The subquery counts the rows with event - 7 days < d < event.
func TestSubqueriesFollowTheZone(t *testing.T) {
	for _, c := range []struct{ events, table, where, want string }{
		{"k ts:local; 1 2025-03-12T12:00:00", "k d:local; 1 2025-03-05T12:00:00; 1 2025-03-05T12:00:01", "", "[1]"},
		{"k ts; 1 20250312", "k d; 1 20250305; 1 20250306; 1 20250312", "", "[1]"},
		{"k ts:text; 1 2025-03-12", "k d:text; 1 2025-03-05; 1 2025-03-06; 1 2025-03-12", "", "[1]"},
		{"k ts:instant; 1 2025-03-12T16:00:00Z", "k d:instant; 1 2025-03-05T16:00:00Z; 1 2025-03-05T16:00:01Z", "", "[1]"},
		{"k ts; 1 1741795200", "k d; 1 1741190400; 1 1741190401", "", "[1]"},
		{"k ts:instant; 1 2025-03-12T16:00:00Z", "k d:instant; 1 2025-03-07T04:00:00Z; 1 2025-03-07T05:00:00Z", "d >= '2025-03-07'", "[1]"},
	} {
		l := tidemill.Lookup{Name: "n", Topic: "t", Keys: []string{"k"}, By: []string{"k"}, Time: "d", At: "ts", Back: time.Millisecond}
		l.Aggregate = &tidemill.LookupAggregate{Function: "count", Where: c.where, Within: 7*24*time.Hour - 2*time.Millisecond}
		l, rows, table := loadLookup(t, l, tidemill.TimeSpec{Zone: "America/New_York"}, c.events, c.table)
		joined, _, err := NewJoiner([]tidemill.Lookup{l}, rows.Schema()).Join([]*Table{table}, Events{Rows: rows})
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(column(joined, "n")); got != c.want {
			t.Errorf("%+v: the event gets %s", c, got)
		}
	}
}

// The 2nd of November 2025 has 25 hours in New York.
func TestACalendarInDigitsHasWholeDays(t *testing.T) {
	l := tidemill.Lookup{Name: "t", Topic: "t", Time: "day", At: "ts", End: tidemill.LookupEnd{Column: "day", Offset: 24 * time.Hour}}
	l, rows, table := loadLookup(t, l, tidemill.TimeSpec{Zone: "America/New_York"}, "ts:local; 2025-11-02T23:30:00; 2025-11-03T00:00:00", "day v; 20251102 7")
	joined, _, err := NewJoiner([]tidemill.Lookup{l}, rows.Schema()).Join([]*Table{table}, Events{Rows: rows})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(column(joined, "t.v")); got != "[7 (null)]" {
		t.Errorf("the events get %s", got)
	}
}
