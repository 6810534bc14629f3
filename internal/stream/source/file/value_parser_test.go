package file

import (
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/text/zone"
)

func TestValueParser(t *testing.T) {
	at := time.Date(2026, 3, 3, 1, 0, 20, 0, time.UTC)
	us, ms := &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: "UTC"}, &arrow.TimestampType{Unit: arrow.Millisecond}
	missing := Value{Null: true}
	for _, c := range []struct {
		t       arrow.DataType
		text    string
		want    Value
		problem bool
	}{
		{arrow.PrimitiveTypes.Float64, "20", Value{Float: 20}, false},
		{arrow.PrimitiveTypes.Float64, " 20.5 ", Value{Float: 20.5}, false},
		{arrow.PrimitiveTypes.Float64, "$1,234.50", Value{Float: 1234.5}, false},
		{arrow.PrimitiveTypes.Float64, "1.234,50", Value{Float: 1234.5}, false},
		{arrow.PrimitiveTypes.Float64, "12,5", Value{Float: 12.5}, false},
		{arrow.PrimitiveTypes.Float64, "1.234", Value{Float: 1.234}, false},
		{arrow.PrimitiveTypes.Float64, "1,234", Value{}, true},
		{arrow.PrimitiveTypes.Float64, "NaN", missing, false},
		{arrow.PrimitiveTypes.Float64, "n/a", missing, false},
		{arrow.PrimitiveTypes.Float64, " ", missing, false},
		{arrow.PrimitiveTypes.Float64, "many", Value{}, true},
		{arrow.PrimitiveTypes.Float64, "inf", Value{}, true},
		{arrow.PrimitiveTypes.Float32, "0.5", Value{Float: .5}, false},
		{arrow.PrimitiveTypes.Int64, "9007199254740993", Value{Int: 9007199254740993}, false},
		{arrow.PrimitiveTypes.Int64, "3.0", Value{Int: 3}, false},
		{arrow.PrimitiveTypes.Int64, "1,234", Value{Int: 1234}, false},
		{arrow.PrimitiveTypes.Int64, "3.5", Value{}, true},
		{arrow.PrimitiveTypes.Int64, "1.234", Value{}, true},
		{arrow.PrimitiveTypes.Uint64, "18446744073709551615", Value{Uint: 1<<64 - 1}, false},
		{arrow.FixedWidthTypes.Boolean, "True", Value{Int: 1}, false},
		{arrow.FixedWidthTypes.Boolean, "0", Value{}, false},
		{arrow.FixedWidthTypes.Boolean, "2", Value{}, true},
		{us, "2026-03-03T01:00:20Z", Value{Int: at.UnixMicro()}, false},
		{ms, "2026-03-03 01:00:20", Value{Int: at.UnixMilli()}, false},
		{ms, "3 March 2026, 01:00:20", Value{Int: at.UnixMilli()}, false},
		{ms, "13/01/2026", Value{Int: time.Date(2026, 1, 13, 0, 0, 0, 0, time.UTC).UnixMilli()}, false},
		{ms, "03/03/2026 01:00:20", Value{Int: at.UnixMilli()}, false},
		{ms, "01/02/2026", Value{}, true},
		{ms, "yesterday", Value{}, true},
		{ms, "NaT", missing, false},
		{arrow.FixedWidthTypes.Date32, "2026-03-03", Value{Int: at.Unix() / 86400}, false},
		{arrow.FixedWidthTypes.Date64, "2026-03-03", Value{Int: at.Unix() / 86400 * 86400000}, false},
	} {
		got, problem := ValueParser(c.t, zone.Column{})([]byte(c.text))
		if (problem != "") != c.problem || !c.problem && got != c.want {
			t.Errorf("%s as %s: %+v, problem %q, want %+v", c.text, c.t, got, problem, c.want)
		}
	}
	for _, none := range []arrow.DataType{arrow.BinaryTypes.String, arrow.ListOf(arrow.PrimitiveTypes.Int64), arrow.BinaryTypes.Binary} {
		if ValueParser(none, zone.Column{}) != nil {
			t.Errorf("%s has a parser", none)
		}
	}
}
