package serving_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/serving"
)

// hours returns rows for every hour of a week, with a time column of type typ.
func hours(t *testing.T, typ arrow.DataType) arrow.RecordBatch {
	t.Helper()
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "price", Type: arrow.PrimitiveTypes.Float64}, {Name: "ts", Type: typ, Nullable: true}, {Name: "y", Type: arrow.PrimitiveTypes.Int64},
	}, nil))
	defer b.Release()
	r := rand.New(rand.NewPCG(1, 2))
	for h := range 7 * 24 {
		at := time.Date(2026, 3, 1, h, 30, 0, 0, time.UTC)
		b.Field(0).(*array.Float64Builder).Append(r.Float64())
		switch b := b.Field(1).(type) {
		case *array.StringBuilder:
			b.Append(at.Format("2006-01-02 15:04:05"))
		case *array.Int64Builder:
			b.Append(at.Unix())
		case *array.Float64Builder:
			b.Append(float64(at.Unix()) + 0.5)
		case *array.TimestampBuilder:
			b.AppendTime(at)
		case *array.Date32Builder:
			b.Append(arrow.Date32FromTime(at))
		}
		b.Field(2).(*array.Int64Builder).Append(int64(h % 2))
	}
	return b.NewRecordBatch()
}

// A request without an event time is answered as if it had the current time, in every protocol and for every time type.
func TestRequestsWithoutTime(t *testing.T) {
	named := tidemill.TimeSpec{Column: "ts"}
	for name, c := range map[string]struct {
		typ  arrow.DataType
		time tidemill.TimeSpec
		expr string // expression for the computed column "at", which the model reads instead of ts
	}{
		"timestamp":               {typ: arrow.FixedWidthTypes.Timestamp_us},
		"timestamp of the job":    {typ: arrow.FixedWidthTypes.Timestamp_ns, time: named},
		"date":                    {typ: arrow.FixedWidthTypes.Date32},
		"seconds":                 {typ: arrow.PrimitiveTypes.Int64},
		"seconds with a fraction": {typ: arrow.PrimitiveTypes.Float64},
		"clocks in Auckland":      {typ: &arrow.TimestampType{Unit: arrow.Second}, time: tidemill.TimeSpec{Column: "ts", Zone: "Pacific/Auckland"}},
		"text, the job's own too": {typ: arrow.BinaryTypes.String, time: named},
		"computed of a timestamp": {arrow.FixedWidthTypes.Timestamp_us, tidemill.TimeSpec{Column: "at"}, "ts AT TIME ZONE 'UTC'"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := predicttest.Spec("m")
			spec.Time = c.time
			spec.Features = []tidemill.FeatureSpec{
				{Name: "price", Column: "price"}, {Name: "hour", Column: "ts", Part: tidemill.PartHour}, {Name: "weekday", Column: "ts", Part: tidemill.PartWeekday},
			}
			if c.expr != "" {
				spec.Columns = []tidemill.MemorySpec{{Name: "at", Expr: c.expr}}
				spec.Features[1].Column, spec.Features[2].Column = "at", "at"
			}
			rows := hours(t, c.typ)
			defer rows.Release()
			probes := rows.NewSlice(0, 16)
			defer probes.Release()
			e := open(t, serving.Config{})
			e.put(predicttest.RandomVersionForSpec(t, spec, 1, rows, probes))
			d, err := e.server.Describe(t.Context(), "m", "")
			if err != nil || len(d.Inputs) != 1 || len(d.Optional) != 1 || d.Optional[0].Name != "ts" {
				t.Fatalf("%+v, %v: ts is to be optional", d, err)
			}
			ways := e.ways()
			at := func(now time.Time) float64 { // REST takes times as text, whatever the column's type
				text := now.UTC().Format(time.RFC3339)
				var ts any = text
				if c.typ.ID() == arrow.INT64 || c.typ.ID() == arrow.FLOAT64 {
					ts = int(now.Unix())
				}
				v, _, err := ways["tfs rest rows"]("", map[string]any{"price": 0.5, "ts": ts})
				if err != nil {
					t.Fatal(err)
				}
				return v
			}
			// The model lacks weights for some weekdays, so two of them may have the same prediction.
			then := time.Now().Add(36 * time.Hour)
			for days := 0; at(time.Now()) == at(then); days++ {
				then = then.Add(24 * time.Hour)
				if days == 7 {
					t.Fatalf("%v on all days: the model does not depend on the time", at(then))
				}
			}
			check := func(t *testing.T, ask func() ([]float64, error)) {
				t.Helper()
				before := at(time.Now())
				got, err := ask()
				after := at(time.Now())
				for _, v := range got {
					if float32(v) != float32(before) && float32(v) != float32(after) {
						t.Errorf("%v, want %v or %v", v, before, after)
					}
				}
				if err != nil {
					t.Error(err)
				}
			}
			for name, ask := range ways {
				t.Run(name, func(t *testing.T) {
					check(t, func() ([]float64, error) {
						v, _, err := ask("", map[string]any{"price": 0.5})
						return []float64{v}, err
					})
				})
			}
			t.Run("some rows of a batch", func(t *testing.T) {
				var ts any = then.UTC().Format(time.RFC3339)
				if c.typ.ID() == arrow.INT64 || c.typ.ID() == arrow.FLOAT64 {
					ts = then.Unix()
				}
				check(t, func() ([]float64, error) {
					out, err := e.post("/v1/models/m:predict", jsonOf(t, map[string]any{"instances": []any{
						map[string]any{"price": 0.5}, map[string]any{"price": 0.5, "ts": ts}, map[string]any{"price": 0.5, "ts": nil},
					}}))
					if err != nil {
						return nil, err
					}
					var all []float64
					for _, v := range out["predictions"].([]any) {
						all = append(all, v.(float64))
					}
					if len(all) != 3 || all[1] != at(then) {
						return nil, fmt.Errorf("%v: the second row has a time of its own", all)
					}
					return slices.Delete(all, 1, 2), nil
				})
			})
		})
	}
}

// A request must supply the time if the model does not identify a single event time column, or if the time's encoding
// is ambiguous.
func TestRequestsNeedTheirTime(t *testing.T) {
	for name, features := range map[string][]tidemill.FeatureSpec{
		"as a number":    {{Name: "price", Column: "price"}, {Name: "ts", Column: "ts"}},
		"nothing beside": {{Name: "hour", Column: "ts", Part: tidemill.PartHour}},
		"no event's":     {{Name: "price", Column: "price"}, {Name: "month", Column: "ts", Part: tidemill.PartMonth}},
	} {
		t.Run(name, func(t *testing.T) {
			spec := predicttest.Spec("m")
			spec.Features = features
			if name == "no event's" { // the column is a plain date, such as a date of birth
				spec.Choice = &tidemill.Choice{Columns: []tidemill.ColumnUse{{Name: "ts", As: tidemill.AsDate}}}
			}
			rows := hours(t, arrow.PrimitiveTypes.Int64)
			defer rows.Release()
			probes := rows.NewSlice(0, 16)
			defer probes.Release()
			e := open(t, serving.Config{})
			e.put(predicttest.RandomVersionForSpec(t, spec, 1, rows, probes))
			d, err := e.server.Describe(t.Context(), "m", "")
			if err != nil || len(d.Optional) != 0 || len(d.Inputs) != len(features) {
				t.Errorf("%+v, %v: ts is to be needed", d, err)
			}
			if _, _, err := e.ways()["oip http"]("", map[string]any{"price": 0.5}); err == nil {
				t.Error("a request without it is answered")
			}
		})
	}
}
