package zerofill

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
)

var (
	daily = Definition{By: []string{"item"}, Step: tidemill.Span{Time: 24 * time.Hour}, Label: "sold", Time: tidemill.TimeSpec{Column: "at"}}
	today = time.Date(2024, 6, 1, 12, 0, 0, 0, time.UTC).UnixMilli()
	text  = arrow.BinaryTypes.String
)

// table returns rows with the columns at, item, sold and price. A space separates rows, and a comma values.
func table(t *testing.T, times arrow.DataType, lines string) arrow.RecordBatch {
	t.Helper()
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "at", Type: times, Nullable: true}, {Name: "item", Type: text, Nullable: true},
		{Name: "sold", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "price", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	}, nil))
	for line := range strings.FieldsSeq(lines) {
		for c, value := range strings.Split(line, ",") {
			if value == "" {
				b.Field(c).AppendNull()
			} else if err := b.Field(c).AppendValueFromString(value); err != nil {
				t.Fatal(err)
			}
		}
	}
	return b.NewRecordBatch()
}

// output collects rows in the syntax of table.
type output []string

func (o *output) write(batch arrow.RecordBatch) error {
	for i := range int(batch.NumRows()) {
		var values []string
		for _, c := range batch.Columns() {
			values = append(values, strings.TrimPrefix(c.ValueStr(i), array.NullValueStr))
		}
		*o = append(*o, strings.ReplaceAll(strings.Join(values, ","), " ", "T"))
	}
	return nil
}

// expect checks the rows that were written since the last call, in any order.
func (o *output) expect(t *testing.T, lines string) {
	t.Helper()
	want := strings.Fields(lines)
	slices.Sort(want)
	slices.Sort(*o)
	if !slices.Equal(*o, want) {
		t.Errorf("the rows are\n%v, want\n%v", *o, want)
	}
	*o = nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T, d Definition) (*Filler, *output) {
	t.Helper()
	out := new(output)
	f, err := New(d, out.write)
	must(t, err)
	t.Cleanup(f.Release)
	return f, out
}

func TestZeros(t *testing.T) {
	with := func(change func(*Definition)) Definition {
		d := daily
		change(&d)
		return d
	}
	berlin := with(func(d *Definition) { d.Time.Zone = "Europe/Berlin" })
	for name, c := range map[string]struct {
		def       Definition
		times     arrow.DataType
		in, zeros string
	}{
		"from the first row to the end": {daily, text, "2024-01-01,a,1,5 2024-01-01,b,1,7 2024-01-02,b,2,7 2024-01-04,a,3,6 2024-01-05,b,1,8",
			"2024-01-02,a,0,5 2024-01-03,a,0,5 2024-01-03,b,0,7 2024-01-04,b,0, 2024-01-05,a,0,"},
		"a price of the day": {daily, text, "2024-01-01,a,1,5 2024-01-01,b,1,5 2024-01-02,a,1,4 2024-01-04,b,1,6 2024-01-05,a,1, 2024-01-06,a,1,5 2024-01-06,b,1,5",
			"2024-01-02,b,0,4 2024-01-03,a,0, 2024-01-03,b,0, 2024-01-04,a,0,6 2024-01-05,b,0,"},
		"an earlier release": {with(func(d *Definition) { d.RepeatsLastRow = true }), text, "2024-01-01,a,1,5 2024-01-01,b,1,5 2024-01-02,a,1,4 2024-01-03,b,1,6",
			"2024-01-02,b,0,5 2024-01-03,a,0,4"},
		"a column of the condition": {with(func(d *Definition) { d.Where = "price > 0" }), text, "2024-01-01,a,1,5 2024-01-02,a,1,6 2024-01-04,a,1,7", "2024-01-03,a,0,6"},
		"dates":                     {daily, arrow.FixedWidthTypes.Date32, "2024-02-28,a,1,5 2024-03-01,a,1,5", "2024-02-29,a,0,5"},
		"seconds":                   {daily, arrow.PrimitiveTypes.Int64, "1704067200,a,1,5 1704240000,a,1,5", "1704153600,a,0,5"},
		"milliseconds":              {daily, arrow.PrimitiveTypes.Int64, "1704067200000,a,1,5 1704240000000,a,1,5", "1704153600000,a,0,5"},
		"local midnights": {berlin, arrow.FixedWidthTypes.Timestamp_us, "2024-03-29T23:00:00Z,a,1,5 2024-04-01T22:00:00Z,a,1,5",
			"2024-03-30T23:00:00Z,a,0,5 2024-03-31T22:00:00Z,a,0,5"},
		"times without a zone": {berlin, &arrow.TimestampType{Unit: arrow.Nanosecond}, "2024-03-30T00:00:00,a,1,5 2024-04-02T00:00:00,a,1,5",
			"2024-03-31T00:00:00,a,0,5 2024-04-01T00:00:00,a,0,5"},
		"times in a named zone": {berlin, &arrow.TimestampType{Unit: arrow.Second, TimeZone: "Europe/Berlin"}, "2024-01-01T00:00:00+01:00,a,1,5 2024-01-03T00:00:00+01:00,a,1,5",
			"2024-01-02T00:00:00+01:00,a,0,5"},
		"a skipped hour": {with(func(d *Definition) { d.Time.Zone, d.Step.Time = "Europe/Berlin", time.Hour }), arrow.FixedWidthTypes.Timestamp_us,
			"2024-03-31T00:00:00Z,a,1,5 2024-03-31T02:00:00Z,a,1,5", "2024-03-31T01:00:00Z,a,0,5"},
		"ends of months":    {with(func(d *Definition) { d.Step = tidemill.Span{Months: 1} }), text, "2024-01-31,a,1,5 2024-04-30,a,1,5", "2024-02-29,a,0,5 2024-03-31,a,0,5"},
		"times that jitter": {with(func(d *Definition) { d.Anchor = "2024-01-01" }), text, "2023-12-31T23:59:58Z,a,1,5 2024-01-03T00:00:02Z,a,1,5", "2024-01-02,a,0,5"},
		"names of months": {with(func(d *Definition) {
			d.Step, d.Time.Column = tidemill.Span{Months: 1}, "at.start"
			d.Columns = []tidemill.MemorySpec{series.PeriodFormatOf("2024-01").StartColumn("at", false)}
		}), text, "2023-11,a,1,5 2024-02,a,1,5", "2023-12,a,0,5 2024-01,a,0,5"},
		"a missing label is unknown": {daily, text, "2024-01-01,a,1,5 2024-01-02,a,,5 2024-01-04,a,1,5 2024-01-09,a,,5 2024-01-09,b,,5 ,a,1,5", "2024-01-03,a,0,5"},
		"rows that the job excludes": {with(func(d *Definition) { d.Where = "price > 0" }), text, "2024-01-01,a,1,5 2024-01-02,a,9,0 2024-01-03,a,1,5", "2024-01-02,a,0,5"},
		"a lone wrong time":          {daily, text, "2024-01-01,a,1,5 2024-05-02,b,1,5 2024-01-02,a,1,5 2024-01-03,a,1,5", ""},
		"wrong times in the future":  {daily, text, "2024-01-01,a,1,5 2024-01-02,a,1,5 2042-01-03,a,1,5 2042-01-03,b,1,5", ""},
		"rows out of order": {with(func(d *Definition) { d.Time.MaxOutOfOrder = 24 * time.Hour }), text,
			"2024-01-01,a,1,5 2024-01-01,b,1,5 2024-01-03,a,1,5 2024-01-03,b,1,5 2024-01-02,a,1,5", "2024-01-02,b,0,5"},
		"a series whose history comes late": {daily, text, "2024-01-04,a,1,5 2024-01-05,a,1,5 2024-01-05,c,1,5 2024-01-01,b,1,7 2024-01-03,b,1,7 2024-01-05,d,1,5",
			"2024-01-02,b,0,7 2024-01-04,b,0,7 2024-01-05,b,0,7"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, size := range []int64{1, 100} {
				f, out := start(t, c.def)
				in := table(t, c.times, c.in)
				for at := int64(0); at < in.NumRows(); at += size {
					must(t, f.Add(in.NewSlice(at, min(at+size, in.NumRows())), today))
				}
				must(t, f.End(today))
				var want output
				must(t, want.write(table(t, c.times, c.in+" "+c.zeros)))
				out.expect(t, strings.Join(want, " "))
			}
		})
	}
}

// A series ends after a long silence, and its state with it. The rows of 0 lie among the others.
func TestSilenceAndOrder(t *testing.T) {
	f, out := start(t, daily)
	day := func(n int) string { return time.Date(2015, 1, 1+n, 0, 0, 0, 0, time.UTC).Format(time.DateOnly) }
	for n := range 1200 {
		var lines strings.Builder
		for item := range 20 {
			if n == 0 || item%2 == 0 {
				fmt.Fprintf(&lines, "%s,%d,1,5 ", day(n), item)
			}
		}
		must(t, f.Add(table(t, text, lines.String()), today))
	}
	must(t, f.End(today))
	if len(*out) != 10*1200+10*(1+silentSteps) || len(f.series) != 10 || len(f.out.batches) > mostBatches {
		t.Errorf("%d rows, %d series, %d batches", len(*out), len(f.series), len(f.out.batches))
	}
	isZero := func(line string) bool { return strings.HasSuffix(line, ",0,5") }
	if second := (*out)[20:40]; !slices.ContainsFunc(second[:10], isZero) || !slices.ContainsFunc(second[10:], isZero) {
		t.Errorf("the second day is %v", second)
	}
}

// A pause closes a step that is over, unless the previous step came in pieces.
func TestPause(t *testing.T) {
	f, out := start(t, daily)
	add := func(lines string) {
		must(t, f.Add(table(t, text, lines), today))
		must(t, f.Pause(today))
	}
	add("2024-05-28,a,1,5 2024-05-28,b,1,5 2024-05-29,a,1,5")
	out.expect(t, "2024-05-28,a,1,5 2024-05-28,b,1,5 2024-05-29,a,1,5 2024-05-29,b,0,5")
	add("2024-05-29,b,2,5 2024-05-29,c,2,5 2024-05-29,d,2,5")
	out.expect(t, "2024-05-29,b,2,5 2024-05-29,c,2,5 2024-05-29,d,2,5")
	add("2024-05-30,a,1,5")
	add("2024-05-30,b,1,5")
	out.expect(t, "")
	add("2024-05-31,a,1,5")
	out.expect(t, "2024-05-30,a,1,5 2024-05-30,b,1,5 2024-05-30,c,0,5 2024-05-30,d,0,5 2024-05-31,a,1,5 2024-05-31,b,0,5 2024-05-31,c,0,5 2024-05-31,d,0,5")
	add("2024-06-01,a,1,5 2024-06-01,b,1,5") // the day is not over
	out.expect(t, "")
	if err := f.CheckOrder("the file"); err == nil || !strings.Contains(err.Error(), "3 of the 11 rows of the file") {
		t.Error(err)
	}
}

// A table in any order gets rows of 0 for its own series, and from its first step on for those of the history.
func TestZerosOfTable(t *testing.T) {
	history := func(visit func(arrow.RecordBatch) error) error {
		return visit(table(t, arrow.FixedWidthTypes.Date32, "2024-01-01,a,1,5 2024-01-01,b,1,6 2024-01-02,a,0,5 2024-01-11,d,1,9"))
	}
	zeros, _, err := ZerosOfTable(daily, Tables{}, []arrow.RecordBatch{table(t, text, "2024-01-12,a,1,5"), table(t, text, "2024-01-10,c,1,7")}, history, today)
	must(t, err)
	var out output
	for _, batch := range zeros {
		must(t, out.write(batch))
	}
	out.expect(t, "2024-01-10,a,0,5 2024-01-11,a,0,5 2024-01-10,b,0,6 2024-01-11,b,0,6 2024-01-12,b,0,6 2024-01-11,c,0,7 2024-01-12,c,0,7")
}
