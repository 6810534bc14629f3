package feature

import (
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Every representation of 2026-07-01 10:11:12.5 in Berlin gives the same event time, for features and for windows.
func TestEventTimes(t *testing.T) {
	at := time.Date(2026, 7, 1, 8, 11, 12, 500_000_000, time.UTC)
	shown := at.Add(2 * time.Hour) // the local time in Berlin
	utc, plain := &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: "UTC"}, &arrow.TimestampType{Unit: arrow.Microsecond}
	for name, c := range map[string]struct {
		field arrow.Field
		value any
		expr  string
	}{
		"moments":                   {arrow.Field{Type: utc}, arrow.Timestamp(at.UnixMicro()), ""},
		"without a zone":            {arrow.Field{Type: plain}, arrow.Timestamp(shown.UnixMicro()), ""},
		"texts of files":            {zone.MarkColumnAsLocalTime(arrow.Field{Type: utc}), arrow.Timestamp(shown.UnixMicro()), ""},
		"text":                      {arrow.Field{Type: arrow.BinaryTypes.String}, "2026-07-01 10:11:12.5", ""},
		"text with an offset":       {arrow.Field{Type: arrow.BinaryTypes.String}, "2026-07-01T08:11:12.5Z", ""},
		"seconds with a fraction":   {arrow.Field{Type: arrow.PrimitiveTypes.Float64}, float64(at.UnixMilli()) / 1000, ""},
		"milliseconds":              {arrow.Field{Type: arrow.PrimitiveTypes.Int64}, at.UnixMilli(), ""},
		"milliseconds as fractions": {arrow.Field{Type: arrow.PrimitiveTypes.Float64}, float64(at.UnixMilli()), ""},
		"seconds in an expression":  {arrow.Field{Type: arrow.PrimitiveTypes.Float64}, float64(at.UnixMilli()) / 1000, "TO_TIMESTAMP(ts)"},
		"text in an expression":     {arrow.Field{Type: arrow.BinaryTypes.String}, "at 2026-07-01 10:11:12.5", "CAST(SUBSTRING(ts, 4) AS TIMESTAMP)"},
		"expression with a zone":    {arrow.Field{Type: plain}, arrow.Timestamp(shown.UnixMicro()), "ts AT TIME ZONE 'Europe/Berlin'"},
	} {
		c.field.Name, c.field.Nullable = "ts", true
		schema := arrow.NewSchema([]arrow.Field{c.field, {Name: "label", Type: arrow.PrimitiveTypes.Int64}}, nil)
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		switch f := b.Field(0).(type) {
		case *array.TimestampBuilder:
			f.Append(c.value.(arrow.Timestamp))
		case *array.StringBuilder:
			f.Append(c.value.(string))
		case *array.Float64Builder:
			f.Append(c.value.(float64))
		case *array.Int64Builder:
			f.Append(c.value.(int64))
		}
		b.Field(0).AppendNull()
		b.Field(1).(*array.Int64Builder).AppendValues([]int64{0, 1}, nil)
		rows := b.NewRecordBatch()
		s := &tidemill.Spec{
			Label: tidemill.LabelSpec{Column: "label"}, Time: tidemill.TimeSpec{Column: "ts", Zone: "Europe/Berlin"},
			Features: []tidemill.FeatureSpec{{Name: "hour", Column: "ts", Part: "hour"}, {Name: "there", Column: "ts", Part: "hour", Zone: "America/New_York"}},
		}
		if c.expr != "" {
			s.Time.Column, s.Columns = "at", []tidemill.MemorySpec{{Name: "at", Expr: c.expr}}
			s.Features[0].Column, s.Features[1].Column = "at", "at"
		}
		p, err := Compile(s, schema)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		clock := NewEventTimeReader(s, schema)
		for _, times := range [][]int64{p.Times(nil, rows), clock.Times(nil, rows)} {
			if len(times) != 2 || times[0] != at.UnixMilli() || times[1] != NoTime {
				t.Errorf("%s: %v, want %d and none", name, times, at.UnixMilli())
			}
		}
		if f := clock.Fields(); len(f) != 1 || f[0].Name != "ts" {
			t.Errorf("%s is made of %v", name, f)
		}
		for i, hour := range []int64{10, 4} {
			f, ids := &p.fields[i], make([]uint64, 1)
			f.categoryEncoder.writeTimePartIDs(ids, []int64{at.UnixMilli()}, f.part, f.clock)
			if ids[0] != hashNumber(f.seed, uint64(hour)) {
				t.Errorf("%s: hour %d is another one", name, i)
			}
		}
	}
}

// A column that cannot hold times is rejected as the time column.
func TestNoTimes(t *testing.T) {
	columns := []tidemill.MemorySpec{{Name: "broken", Expr: "NOBODY(label)"}}
	schema := arrow.NewSchema([]arrow.Field{{Name: "label", Type: arrow.PrimitiveTypes.Int64}, {Name: "yes", Type: arrow.FixedWidthTypes.Boolean}, {Name: "short", Type: arrow.PrimitiveTypes.Float32}}, nil)
	for _, c := range []struct {
		time tidemill.TimeSpec
		want string
	}{
		{tidemill.TimeSpec{Column: "broken"}, "there is no function NOBODY"},
		{tidemill.TimeSpec{Column: "yes"}, "is true or false and cannot be a time"},
		{tidemill.TimeSpec{Column: "short"}, "which is too imprecise for Unix times"},
		{tidemill.TimeSpec{Column: "label", Zone: "Berlin"}, `there is no time zone "Berlin"`},
	} {
		_, err := Compile(&tidemill.Spec{Label: tidemill.LabelSpec{Column: "label"}, Time: c.time, Columns: columns, Features: []tidemill.FeatureSpec{{Name: "short", Column: "short"}}}, schema)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, want %s", err, c.want)
		}
	}
}
