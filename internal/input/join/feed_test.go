package join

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

// keyed returns a batch with the columns key and ts. It has a row for every step-th minute before end, which row describes.
func keyed(end, step int64, row func(i int64) (key string, t int64)) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "key", Type: arrow.BinaryTypes.String, Nullable: true}, {Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
	}, nil))
	defer b.Release()
	for i := int64(0); i < end; i += step {
		key, t := row(i)
		b.Field(0).(*array.StringBuilder).Append(key)
		b.Field(1).(*array.TimestampBuilder).AppendValues([]arrow.Timestamp{arrow.Timestamp(t)}, []bool{t != NoTime})
	}
	return b.NewRecordBatch()
}

// decideAll joins bounded input with a window of 30 minutes. The error is that of Feed.Check.
func decideAll(t testing.TB, events arrow.RecordBatch, labels tidemill.Batch) ([]EventVerdict, error) {
	t.Helper()
	window := Window{Within: 30 * minute}
	f := Feed{Join: New(Config{Window: window, Bounded: true}), Keys: &KeyCheck{Window: window, Labels: "c", Events: "p"}, Query: &Query{}, Key: "key", Time: "ts"}
	key, times, _ := f.Join.KeysAndTimes(events, "key", "ts")
	f.Join.BeginWith(times)
	f.Join.AddLatestEventTimes(0, times)
	if _, err := f.Add(0, labels, monday+100*day); err != nil {
		t.Fatal(err)
	}
	f.Join.Advance(monday + 100*day)
	if err := f.Keys.AddEvents(key, times); err != nil {
		t.Fatal(err)
	}
	verdicts, _, err := f.Join.Decide(key, times)
	if err != nil {
		t.Fatal(err)
	}
	return verdicts, f.Check()
}

// Exports write 0 or a far date for a time that they lack.
func TestPlaceholderIsNoTime(t *testing.T) {
	const end, marked = 3000, 1000
	events := keyed(end, 1, func(i int64) (string, int64) { return fmt.Sprint(i), monday + i*minute })
	for _, c := range []struct {
		year int
		want EventVerdict
	}{{1, Undated}, {1900, Undated}, {1970, Undated}, {1999, Write}, {2099, Undated}, {9999, Undated}} {
		labels := keyed(end, 5, func(i int64) (string, int64) {
			if i == marked {
				return fmt.Sprint(i), time.Date(c.year, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
			}
			return fmt.Sprint(i), monday + (i+1)*minute
		})
		verdicts, err := decideAll(t, events, tidemill.Batch{Rows: labels})
		if err != nil || verdicts[marked] != c.want || verdicts[marked+1] != Write {
			t.Errorf("year %d: the verdicts are %v: %v", c.year, verdicts[marked:marked+2], err)
		}
	}
}

func TestLabelsThatFailToNameTheirEvents(t *testing.T) {
	const end, longID = 3000, 4_000_000_000_000_000_001
	text := func(i int64) string { return fmt.Sprint("pay-", 10000+i) }
	number := func(i int64) string { return fmt.Sprint(longID + 7919*i) }
	some := func(every int64, change func(int64) string) func(int64) string {
		return func(i int64) string {
			if i/5%every == 0 {
				return change(i)
			}
			return text(i)
		}
	}
	for _, c := range []struct {
		name         string
		event, label func(i int64) string
		delay        int64
		want         string // part of the error; "" for none
	}{
		{"equal keys", text, text, minute, ""},
		{"half belong to other events", text, some(2, func(i int64) string { return text(i + end) }), minute, ""},
		{"half have no key", text, some(2, func(int64) string { return "" }), minute, ""},
		{"a few tests", text, some(30, func(int64) string { return "test" }), minute, ""},
		{"capitals", text, func(i int64) string { return strings.ToUpper(text(i)) }, minute, `"PAY-10000" for "pay-10000"`},
		{"a tenth end in a space", text, some(10, func(i int64) string { return text(i) + " " }), minute, `"pay-10000 " for "pay-10000"`},
		{"a third lack the prefix", text, some(3, func(i int64) string { return text(i)[4:] }), minute, "another form"},
		{"rounded", number, func(i int64) string { return number(i)[:15] + "0000" }, minute, "rounded"},
		{"another column", text, func(i int64) string { return text(i + end) }, minute, `c has "pay-13000"`},
		{"other keys from some day on", text, func(i int64) string { return text(i + i/2500*end) }, minute, "although earlier ones did"},
		{"another time zone", text, text, -2 * hour, "none lies in that row's interval"},
		{"no times", text, text, NoTime, "no label has a readable time"},
	} {
		events := keyed(end, 1, func(i int64) (string, int64) { return c.event(i), monday + i*minute })
		labels := keyed(end, 5, func(i int64) (string, int64) {
			if c.delay == NoTime {
				return c.label(i), NoTime
			}
			return c.label(i), monday + i*minute + c.delay
		})
		if _, err := decideAll(t, events, tidemill.Batch{Rows: labels}); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: the error is %v, want %q", c.name, err, c.want)
		}
	}
}

// withBadRecord returns the verdicts on 1,000 events, one a minute. Every tenth has a label, and raw follows that of event 500.
func withBadRecord(t testing.TB, raw []byte, cause string) []EventVerdict {
	row := func(i int64) (string, int64) { return fmt.Sprint("p", i), monday + i*minute }
	labels := tidemill.Batch{Rows: keyed(1000, 10, row), Bad: []tidemill.BadRecord{{Offset: 51, Raw: raw, Cause: cause}}}
	for i := range labels.Rows.NumRows() {
		labels.Offsets = append(labels.Offsets, i+i/51)
	}
	verdicts, _ := decideAll(t, keyed(1000, 1, row), labels)
	return verdicts
}

func TestRecordsThatCannotBeRead(t *testing.T) {
	for _, c := range []struct {
		raw, cause string
		want       string // the verdicts on the events 400, 504, 505 and 600
	}{
		{`{"key": "p505", "ts": "yester`, "", "write write undated write"},
		{`{"ts": 5, "ke`, "", "write lost lost write"},
		{"\x00\x00\x00\x00\x07\x02", "", "write lost lost write"},
		{"hello", "", "write write write write"},
		{"", tidemill.Deleted, "write write write write"},
	} {
		v := withBadRecord(t, []byte(c.raw), c.cause)
		if got := fmt.Sprintf("%v %v %v %v", v[400], v[504], v[505], v[600]); got != c.want {
			t.Errorf("%q gives %s, want %s", c.raw, got, c.want)
		}
	}
}
