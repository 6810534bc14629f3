package columnstats

import (
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// rowsOf makes n rows of text columns. Each column is given as a name and a function that reports which rows have a
// value.
func rowsOf(n int, columns ...any) arrow.RecordBatch {
	var fields []arrow.Field
	for i := 0; i < len(columns); i += 2 {
		fields = append(fields, arrow.Field{Name: columns[i].(string), Type: arrow.BinaryTypes.String, Nullable: true})
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	defer b.Release()
	for row := range n {
		for i := range fields {
			switch f := b.Field(i).(*array.StringBuilder); {
			case columns[2*i+1].(func(int) bool)(row):
				f.Append("x")
			case row%2 == 0:
				f.Append("") // an empty string also counts as missing
			default:
				f.AppendNull()
			}
		}
	}
	return b.NewRecordBatch()
}

func TestCensus(t *testing.T) {
	always, never := func(int) bool { return true }, func(int) bool { return false }
	every := func(n int) func(int) bool { return func(row int) bool { return row%n == 0 } }
	for name, c := range map[string]struct {
		past, now arrow.RecordBatch
		says      string // expected text of the finding; "" if none is expected
	}{
		"as before":               {rowsOf(500, "a", always), rowsOf(500, "a", always), ""},
		"stopped":                 {rowsOf(500, "a", always), rowsOf(500, "a", func(i int) bool { return i < 350 }), `column "a" has no value in the newest 150 rows`},
		"stopped for a moment":    {rowsOf(500, "a", always), rowsOf(500, "a", func(i int) bool { return i < 450 }), ""},
		"rare":                    {rowsOf(500, "a", every(100)), rowsOf(500, "a", never), ""},
		"not so rare":             {rowsOf(500, "a", every(10)), rowsOf(500, "a", never), `before, 10 % of the rows had one`},
		"another case":            {rowsOf(500, "a b", always, "A_B", never), rowsOf(90, "a b", never, "A_B", always), `have "A_B" instead`},
		"one of two producers":    {rowsOf(500, "a", always, "A", never), rowsOf(100, "a", every(2), "A", func(i int) bool { return i%2 == 1 }), `missing in 50 of the newest 100 rows`},
		"one of three stopped":    {rowsOf(500, "a", always), rowsOf(300, "a", func(i int) bool { return i%3 > 0 }), `no value in 100 of the newest 300 rows; before, 100 % of the rows had one: did one of the producers change?`},
		"sometimes":               {rowsOf(500, "a", every(2)), rowsOf(300, "a", every(3)), ""},
		"both names":              {rowsOf(500, "a", always, "A", always), rowsOf(500, "a", always, "A", always), ""},
		"another name":            {rowsOf(500, "amount", always, "amounts", never), rowsOf(500, "amount", never, "amounts", always), `did "amounts" take its place?`},
		"never had a value":       {rowsOf(250, "a", never), rowsOf(250, "a", never), `column "a" has no value in any of 500 rows`},
		"too few to say anything": {rowsOf(20, "a", never), rowsOf(20, "a", never), ""},
	} {
		t.Run(name, func(t *testing.T) {
			read := []string{c.now.Schema().Field(0).Name}
			past, now := New(read, ""), New(read, "")
			past.Count(0, c.past)
			now.Count(0, c.now)
			var got []string
			for _, n := range now.Findings(past) {
				got = append(got, n.What)
			}
			if all := strings.Join(got, "; "); (all == "") != (c.says == "") || !strings.Contains(all, c.says) {
				t.Errorf("got %q, want %q", all, c.says)
			}
		})
	}
}

func TestCensusOfTimes(t *testing.T) {
	for says, late := range map[string][]time.Duration{
		"": {time.Second, time.Hour, -time.Second, 3 * time.Minute},
		"1 of the newest 3 event times are later than the rows' arrival, by up to 5 years": {time.Second, -5 * 365 * 24 * time.Hour, 0},
		"came 55 years after": {time.Second, 55 * 365 * 24 * time.Hour, 55 * 365 * 24 * time.Hour},
	} {
		c := New(nil, "ts")
		c.late = late
		found := c.Findings(New(nil, "ts"))
		if (len(found) == 0) != (says == "") || len(found) > 0 && (!strings.Contains(found[0].What, says) || found[0].Column != "ts") {
			t.Errorf("%v: got %+v, want %q", late, found, says)
		}
	}
}

// Rows that wait for their labels are reported neither as historical data nor as a time-zone offset.
func TestExpectedWait(t *testing.T) {
	for _, wait := range []time.Duration{2 * time.Hour, 7 * 24 * time.Hour} {
		for expected, want := range map[time.Duration]int{0: 1, wait: 0} {
			c := New(nil, "ts")
			c.Expected, c.Near = expected, func(time.Duration) string { return "Etc/GMT+2" }
			for range 100 {
				c.RecordArrivalDelay(wait + time.Second)
			}
			if got := c.eventTimeFindings(); len(got) != want {
				t.Errorf("%v late, %v expected: %v", wait, expected, got)
			}
		}
	}
}
