package lookup

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// BenchmarkUpdates measures random updates of a table with a million keys, whose history is pruned as in a replica.
func BenchmarkUpdates(b *testing.B) {
	b.Run("live", func(b *testing.B) { benchmarkUpdates(b, Origin{}) })
	b.Run("backlog", func(b *testing.B) { benchmarkUpdates(b, Origin{Following: math.MaxInt64}) })
}

func benchmarkUpdates(b *testing.B, o Origin) {
	const keys, batchRows = 1 << 20, 2048
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "id", Type: arrow.PrimitiveTypes.Int64}, {Name: "changed", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "text", Type: arrow.BinaryTypes.String},
	}, nil)
	t, err := NewTable(Definition{Keys: []string{"id"}, Time: "changed", Columns: []string{"text"}}, schema)
	if err != nil {
		b.Fatal(err)
	}
	r, added := rand.New(rand.NewPCG(1, 2)), int64(0)
	add := func() {
		ids, times := array.NewInt64Builder(memory.DefaultAllocator), array.NewTimestampBuilder(memory.DefaultAllocator, &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: "UTC"})
		texts := array.NewStringBuilder(memory.DefaultAllocator)
		for range batchRows {
			id := added
			if added >= keys {
				id = r.Int64N(keys)
			}
			ids.Append(id)
			times.Append(arrow.Timestamp(1_700_000_000_000 + added))
			texts.Append("as long as the values of six short columns")
			added++
		}
		if err := t.Add(array.NewRecordBatch(schema, []arrow.Array{ids.NewArray(), times.NewArray(), texts.NewArray()}, batchRows), o); err != nil {
			b.Fatal(err)
		}
		if t.HasGrown() {
			t.Prune(Floor{Time: math.MaxInt64, Arrival: math.MaxInt64})
		}
	}
	for added < 2*keys {
		add()
	}
	for b.Loop() {
		add()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*batchRows), "ns/row")
}
