package windowed_test

import (
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// The log has one row a day, and n is the number of the day. In London the change of the clocks also changes the date in UTC.
func TestWindowsHoldTheSameDaysWhenTheClocksChange(t *testing.T) {
	const day = 24 * time.Hour
	cases := []struct {
		window tidemill.MemorySpec
		want   func(n int) int // the first value of the column, from day 40 on
	}{
		{tidemill.MemorySpec{Count: "*", Within: 7 * day, Exact: true}, func(int) int { return 8 }},
		{tidemill.MemorySpec{Distinct: "n", Within: 7 * day, Exact: true}, func(int) int { return 8 }},
		{tidemill.MemorySpec{Count: "*", Within: day}, func(int) int { return 2 }},
		{tidemill.MemorySpec{Count: "*", Within: 7 * day}, func(int) int { return 8 }},
		{tidemill.MemorySpec{Min: "n", Within: 30 * day}, func(n int) int { return n - 30 }},
		{tidemill.MemorySpec{Lag: "n", Within: day}, func(n int) int { return n - 1 }},
		{tidemill.MemorySpec{Recent: "n", N: 1, Within: day}, func(n int) int { return n - 1 }},
		{tidemill.MemorySpec{Max: "y", Within: 7 * day}, func(n int) int { return n - 1 }},
		{tidemill.MemorySpec{Recent: "y", N: 1, Within: 7 * day}, func(n int) int { return n - 1 }},
	}
	for typ, layout := range map[arrow.DataType]string{
		arrow.FixedWidthTypes.Date32: time.DateOnly, arrow.BinaryTypes.String: time.DateOnly,
		arrow.PrimitiveTypes.Int64: "20060102", &arrow.TimestampType{Unit: arrow.Second}: time.DateTime,
	} {
		days := arrow.NewSchema([]arrow.Field{{Name: "day", Type: typ}, {Name: "n", Type: arrow.PrimitiveTypes.Int64}, {Name: "y", Type: arrow.PrimitiveTypes.Int64}}, nil)
		b := array.NewRecordBuilder(memory.DefaultAllocator, days)
		for n := range 365 {
			if err := b.Field(0).AppendValueFromString(time.Date(2026, 1, 1+n, 12, 0, 0, 0, time.UTC).Format(layout)); err != nil {
				t.Fatal(err)
			}
			b.Field(1).(*array.Int64Builder).Append(int64(n))
			b.Field(2).(*array.Int64Builder).Append(int64(n))
		}
		rows := b.NewRecordBatch()
		for _, zone := range []string{"America/New_York", "Europe/London", "Pacific/Auckland"} {
			for _, c := range cases {
				c.window.Name = "x"
				s := job(c.window)
				s.Time = tidemill.TimeSpec{Column: "day", Zone: zone}
				s.Label = tidemill.LabelSpec{Column: "y", Type: tidemill.Regression, Delay: tidemill.Delay{Time: day}}
				plan, err := windowed.Compile(s, days, nil)
				if err != nil {
					t.Fatal(err)
				}
				made, err := plan.Columns(plan.Pages(), rows)
				if err != nil {
					t.Fatal(err)
				}
				for n := 40; n < made[0].Len(); n++ {
					if got := cellAsNumbers(made[0], n); len(got) != 1 || got[0] != float64(c.want(n)) {
						t.Errorf("%s in %s, %+v within %v: day %d has %v, want %d", typ, zone, c.window.Measures(), c.window.Within, n, got, c.want(n))
						break
					}
				}
			}
		}
	}
}
