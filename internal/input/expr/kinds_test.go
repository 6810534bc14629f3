package expr_test

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// Results for 32-bit numbers, decimals, dates and timestamps match the values that DuckDB 2.0.1 returned for the same
// expressions.
func TestKinds(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "f", Type: arrow.PrimitiveTypes.Float32}, {Name: "n", Type: arrow.PrimitiveTypes.Int64}, {Name: "d", Type: arrow.PrimitiveTypes.Float64},
		{Name: "day", Type: arrow.FixedWidthTypes.Date32}, {Name: "tz", Type: arrow.FixedWidthTypes.Timestamp_us}, {Name: "ts", Type: &arrow.TimestampType{Unit: arrow.Microsecond}},
	}, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	b.Field(0).(*array.Float32Builder).Append(0.1)
	b.Field(1).(*array.Int64Builder).Append(5)
	b.Field(2).(*array.Float64Builder).Append(0.1)
	b.Field(3).(*array.Date32Builder).Append(20454)
	b.Field(4).(*array.TimestampBuilder).Append(1782893472000000) // this timestamp is 2026-07-01 08:11:12
	b.Field(5).(*array.TimestampBuilder).Append(1782893472000000)
	rows := b.NewRecordBatch()
	for text, want := range map[string]any{
		"f = 0.1": true, "f > 0.1": false, "f IN (0.1, 0.2)": true, "f = d": false, "f BETWEEN 0.1 AND 0.1": true, "f * 3": 0.30000001192092896, "f + 0.2": 0.30000001192092896, "f / 3": 0.03333333507180214,
		"f * d": 0.010000000149011612, "ROUND(f, 1)": 0.10000000149011612, "-f": -0.10000000149011612, "CAST(f AS VARCHAR)": "0.1", "CAST(f AS DOUBLE)": 0.10000000149011612, "COALESCE(f, 0.1) = 0.1": true,
		"0.1 + 0.2 = 0.3": true, "1e-1 + 2e-1 = 3e-1": false, "CAST(n * 0.5 AS BIGINT)": int64(3), "CAST(n * 5e-1 AS BIGINT)": int64(2), "CAST(-n * 0.5 AS BIGINT)": int64(-3), "ROUND(n * 1.005, 2)": 5.03,
		"CAST(n * 0.25 AS VARCHAR)": "1.25", "CAST(0.10 * 3 AS VARCHAR)": "0.30", "CAST(ROUND(1.25, 1) AS VARCHAR)": "1.3", "n * 0.1 = 0.5": true, "d = 0.1": true, "CAST('2.5' AS BIGINT)": int64(3), "CAST('-2.5' AS BIGINT)": int64(-3),
		"CAST('yes' AS BOOLEAN)": true, "CAST(day AS VARCHAR)": "2026-01-01", "CAST(tz AS VARCHAR)": "2026-07-01 08:11:12+00", "CAST(ts AS VARCHAR)": "2026-07-01 08:11:12",
		"CAST(tz AT TIME ZONE 'Europe/Berlin' AS VARCHAR)": "2026-07-01 10:11:12", "CAST(ts AT TIME ZONE 'Europe/Berlin' AS VARCHAR)": "2026-07-01 06:11:12+00", "EXTRACT(HOUR FROM TIMEZONE('America/New_York', tz))": int64(4),
		"CAST(CAST('2026-1-2 10:11' AS TIMESTAMP) AS VARCHAR)": "2026-01-02 10:11:00", "EXTRACT(DOW FROM (20260301)::VARCHAR::TIMESTAMP)": int64(0), "UPPER('straße')": "STRAẞE",
	} {
		n, err := expr.Parse(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		p, err := expr.Compile(n, schema, tidemill.Former{}, "")
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		col, _, err := p.NewEvaluator().Column(rows)
		if err != nil || value(col, 0) != want {
			t.Errorf("%s is %v, want %v (%v)", text, value(col, 0), want, err)
		}
	}

	// A date or local time that meets an instant is in the job's zone. Jobs of earlier releases read it as UTC.
	for _, text := range []string{
		"tz < '2026-07-01 02:00'", "tz < ts", "ts > '2026-07-01T15:00:00Z'", "day = '2026-01-01T08:00:00Z'", "GREATEST(tz, ts) > tz",
		"TO_TIMESTAMP(1767229200) < day", "EPOCH_MS(1767229200000) < DATE '2026-01-01'",
	} {
		for _, former := range []tidemill.Former{{}, {UTCDates: true}} {
			n, _ := expr.Parse(text)
			p, err := expr.Compile(n, schema, former, "America/Los_Angeles")
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			if col, _, err := p.NewEvaluator().Column(rows); err != nil || value(col, 0) != !former.UTCDates {
				t.Errorf("%s is %v with %+v (%v)", text, value(col, 0), former, err)
			}
		}
	}
}
