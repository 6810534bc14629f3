package feature

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// timeColumnOf returns a batch with one column, whose values are given in JSON.
func timeColumnOf(t *testing.T, name string, typ arrow.DataType, values string) arrow.RecordBatch {
	t.Helper()
	a, _, err := array.FromJSON(memory.DefaultAllocator, typ, strings.NewReader("["+values+"]"))
	if err != nil {
		t.Fatal(err)
	}
	return array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: name, Type: typ, Nullable: true}}, nil), []arrow.Array{a}, int64(a.Len()))
}

func TestEveryFormOfADateIsLocalMidnight(t *testing.T) {
	for _, c := range []struct{ zone, date, want string }{
		{"", "2026-03-01", "2026-03-01T00:00:00Z"},
		{"America/Los_Angeles", "2026-03-08", "2026-03-08T08:00:00Z"},
		{"America/Los_Angeles", "2026-03-09", "2026-03-09T07:00:00Z"},
		{"Pacific/Auckland", "2026-01-01", "2025-12-31T11:00:00Z"},
		{"America/Santiago", "2026-09-06", "2026-09-06T04:00:00Z"}, // the day begins at 01:00
	} {
		want, _ := time.Parse(time.RFC3339, c.want)
		digits, quoted := strings.ReplaceAll(c.date, "-", ""), `"`+c.date+`"`
		for typ, values := range map[arrow.DataType]string{
			arrow.FixedWidthTypes.Date32:             quoted,
			arrow.FixedWidthTypes.Date64:             quoted,
			&arrow.TimestampType{Unit: arrow.Second}: quoted,
			arrow.BinaryTypes.String:                 fmt.Sprintf("%s, %q", quoted, digits),
			arrow.PrimitiveTypes.Int32:               digits,
			arrow.PrimitiveTypes.Int64:               fmt.Sprintf("%s, %[1]s0000, %[1]s000000, %d, %d", digits, want.Unix(), want.UnixMilli()),
			arrow.PrimitiveTypes.Float64:             fmt.Sprintf("%s, %[1]s000000", digits),
		} {
			rows := timeColumnOf(t, "day", typ, "null, "+values)
			got := NewEventTimeReader(&tidemill.Spec{Time: tidemill.TimeSpec{Column: "day", Zone: c.zone}}, rows.Schema()).Times(nil, rows)
			for i := range int(rows.NumRows()) {
				if (i == 0 && got[i] != NoTime) || (i > 0 && got[i] != want.UnixMilli()) {
					t.Errorf("%s in %q as %s: value %d is %s", c.date, c.zone, typ, i, time.UnixMilli(got[i]).UTC())
				}
			}
		}
	}
}

func TestEarlierReleasesKeepTheirDates(t *testing.T) {
	rule := TimeRuleOf(tidemill.TimeSpec{Zone: "Asia/Tokyo"}, tidemill.Former{UTCDates: true, DaysAsSeconds: true})
	for rows, want := range map[arrow.RecordBatch]int64{
		timeColumnOf(t, "day", arrow.FixedWidthTypes.Date32, `"1970-01-02"`): dayMillis,
		timeColumnOf(t, "day", arrow.PrimitiveTypes.Int64, "20260301"):       20260301_000,
		timeColumnOf(t, "day", arrow.BinaryTypes.String, `"20260301"`):       NoTime,
	} {
		if got := rule.NamedColumn(rows, "day")[0]; got != want {
			t.Errorf("%v gives %d, want %d", rows.Column(0), got, want)
		}
	}
}

func TestTheColumnDecidesWhatItsNumbersMean(t *testing.T) {
	for _, c := range []struct {
		name, values   string
		dates, elapsed bool
		advice         string
	}{
		{name: "day", values: "20260301, 20260302, 0, null, 20260303", dates: true},
		{name: "ts", values: "1772323200, 1772323201, 1772323209"},
		{name: "TransactionDT", values: "86400, 86401, 15811131, 20260301", elapsed: true},
		{name: "Time", values: "0, 1, 2, 172792", elapsed: true},
		{name: "period", values: "202601, 202602, 202603", elapsed: true, advice: "period * 100 + 1"},
		{name: "hour", values: "14102100, 14102101, 14102223", elapsed: true, advice: "* 100 + 200000000000"},
		{name: "ts", values: "2026030100, 2026030101, 2026030223", advice: "ts * 100 + 0"},
		{name: "sale_day", values: "46082, 46083, 46084", elapsed: true, advice: "sale_day * 86400"},
	} {
		rows := timeColumnOf(t, c.name, arrow.PrimitiveTypes.Int64, c.values)
		s := &tidemill.Spec{Time: tidemill.TimeSpec{Column: c.name}, Columns: []tidemill.MemorySpec{{Name: "n", Count: "*", Within: time.Hour}}}
		dates, err := SettleTimeNumbers(s, rows.Schema(), func(_ int64, visit func(arrow.RecordBatch)) error {
			visit(rows)
			return nil
		})
		if dates != c.dates || s.Time.Elapsed != c.elapsed || (err == nil) != (c.advice == "") || !strings.Contains(fmt.Sprint(err), c.advice) {
			t.Errorf("%+v: dates %v, elapsed %v, error %v", c, dates, s.Time.Elapsed, err)
		}
		request := timeColumnOf(t, c.name, arrow.PrimitiveTypes.Int64, "20260301")
		if got := NewEventTimeReader(s, rows.Schema()).Times(nil, request)[0]; (got == 20260301_000) != c.elapsed {
			t.Errorf("%+v: a request has the time %d", c, got)
		}
	}
}

func TestDaysFollowTheClockUnlessTheColumnHoldsInstants(t *testing.T) {
	for rows, want := range map[arrow.RecordBatch]bool{
		timeColumnOf(t, "ts", arrow.FixedWidthTypes.Timestamp_ms, "0"):            true,
		timeColumnOf(t, "ts", arrow.PrimitiveTypes.Int64, "null, 1772323200"):     true,
		timeColumnOf(t, "ts", arrow.BinaryTypes.String, `"2026-03-01T00:00:00Z"`): true,
		timeColumnOf(t, "ts", arrow.FixedWidthTypes.Date32, `"2026-03-01"`):       false,
		timeColumnOf(t, "ts", arrow.PrimitiveTypes.Int64, "null, null, 20260301"): false,
		timeColumnOf(t, "ts", arrow.BinaryTypes.String, `"2026-03-01 12:00"`):     false,
	} {
		s := &tidemill.Spec{Time: tidemill.TimeSpec{Column: "ts", Zone: "Europe/London"}}
		_, err := SettleTimeNumbers(s, rows.Schema(), func(_ int64, visit func(arrow.RecordBatch)) error {
			visit(rows)
			return nil
		})
		if clock := TimeRuleOf(s.Time, s.Former).DayZone(); err != nil || (clock == nil) != want {
			t.Errorf("%v: instants %v, error %v", rows.Column(0), s.Time.Instants, err)
		}
	}
}
