package line

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

func liveHeapBytes() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// Rows of ten columns arrive one by one on three partitions. They take little memory, and each keeps its offset, label and answer.
func TestRecentRowsOfASlowStream(t *testing.T) {
	const partitions, rivalFrom = 3, 4001
	var fields []arrow.Field
	for i := range 10 {
		fields = append(fields, arrow.Field{Name: fmt.Sprint(i), Type: arrow.PrimitiveTypes.Float32})
	}
	builder := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	rival := contender{version: 7}
	var r recentRows
	before := liveHeapBytes()
	for n := range int64(6000) {
		value := []float32{float32(n)}
		for _, column := range builder.Fields() {
			column.(*array.Float32Builder).AppendValues(value, nil)
		}
		b := tidemill.Batch{Partition: int(n % partitions), Range: tidemill.Range{First: n, Next: n + 1}, Rows: builder.NewRecordBatch()}
		answers := map[contender][]float32{}
		if n >= rivalFrom {
			answers[rival] = value
		}
		r.add(labelledBatch{Batch: b, labels: value, baseline: value, answers: answers}, false)
		b.Rows.Release()
	}
	used := liveHeapBytes() - before
	t.Logf("%d rows take %d bytes", r.rows, used)
	if used > 2<<20 || r.rows < maxRecent || r.rows > maxRecent+mergedRows {
		t.Errorf("want about %d rows in at most 2 MiB", maxRecent)
	}
	for _, b := range r.batches {
		for i, n := range b.labels {
			answers := b.answers[rival]
			hasAnswer := len(answers) == len(b.labels) && answers[i] == n
			isInPlace := b.Offset(i) == int64(n) && b.Partition == int(n)%partitions
			if !isInPlace || hasAnswer != (n >= rivalFrom) || b.Rows.Column(9).(*array.Float32).Value(i) != n || b.baseline[i] != n || b.typical != nil {
				t.Fatalf("row %v has changed: %+v", n, b)
			}
		}
	}
}
