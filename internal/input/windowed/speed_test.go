package windowed_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// BenchmarkColumns computes the aggregates of a worker's batch: 2 columns on one key, and 100 columns on five keys.
func BenchmarkColumns(b *testing.B) {
	for _, c := range []struct{ keys, windows, measures int }{{1, 2, 1}, {5, 4, 5}} {
		b.Run(fmt.Sprint(c.keys*c.windows*c.measures), func(b *testing.B) {
			const rows = 512
			fields := []arrow.Field{{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "a", Type: arrow.PrimitiveTypes.Int64}, {Name: "b", Type: arrow.PrimitiveTypes.Int64}}
			s := &tidemill.Spec{Time: tidemill.TimeSpec{Column: "ts"}}
			for k := range c.keys {
				key := fmt.Sprintf("k%d", k)
				fields = append(fields, arrow.Field{Name: key, Type: arrow.PrimitiveTypes.Int64})
				for _, w := range []time.Duration{time.Hour, 24 * time.Hour, 7 * 24 * time.Hour, 30 * 24 * time.Hour}[:c.windows] {
					for i, m := range []tidemill.MemorySpec{{Count: "*"}, {Sum: "a"}, {Mean: "a"}, {Sum: "b"}, {Mean: "b"}}[:c.measures] {
						m.Name, m.By, m.Within = fmt.Sprint(key, w, i), []string{key}, w
						s.Columns = append(s.Columns, m)
					}
				}
			}
			schema := arrow.NewSchema(fields, nil)
			plan, err := windowed.Compile(s, schema, nil)
			if err != nil {
				b.Fatal(err)
			}
			r, build := rand.New(rand.NewPCG(1, 1)), array.NewRecordBuilder(memory.DefaultAllocator, schema)
			defer build.Release()
			for i := range rows {
				build.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp(1_790_000_000_000 + int64(i)*1000))
				for f := 1; f < len(fields); f++ {
					build.Field(f).(*array.Int64Builder).Append(r.Int64N(400))
				}
			}
			batch := build.NewRecordBatch()
			defer batch.Release()
			var asked windowed.Asked
			pages := make([][]float32, len(plan.Tables()))
			b.ReportAllocs()
			for b.Loop() {
				if err := plan.Ask(&asked, 0, batch, 64); err != nil {
					b.Fatal(err)
				}
				for t, ids := range asked.IDs {
					n := len(ids) * plan.Tables()[t].Dim
					if len(pages[t]) < n {
						pages[t] = make([]float32, n)
					}
					clear(pages[t])
				}
				out, err := plan.Answer(&asked, pages, batch)
				if err != nil {
					b.Fatal(err)
				}
				out.Release()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*rows), "ns/row")
		})
	}
}
