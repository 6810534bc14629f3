package control

import (
	"fmt"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

func TestSamplesUnderANarrowWhere(t *testing.T) {
	const total = 40_000
	schema := arrow.NewSchema([]arrow.Field{{Name: "i", Type: arrow.PrimitiveTypes.Int64}, {Name: "rest", Type: arrow.PrimitiveTypes.Int64}, {Name: "y", Type: arrow.PrimitiveTypes.Int64}}, nil)
	stream := mem.New(mem.Config{})
	defer stream.Close()
	for _, partitions := range []int{1, 3} {
		topic, err := stream.Create(t.Context(), fmt.Sprint("t", partitions), partitions, schema)
		if err != nil {
			t.Fatal(err)
		}
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		defer b.Release()
		for i := range int64(total) {
			for c, v := range []int64{i, i % 100, i % 2} {
				b.Field(c).(*array.Int64Builder).Append(v)
			}
			if i%1000 == 999 {
				if _, err := topic.Append(t.Context(), int(i/1000)%partitions, b.NewRecordBatch(), ""); err != nil {
					t.Fatal(err)
				}
			}
		}
		info, err := topic.Info(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			where       string
			least, most int64
		}{
			{"rest = 7", 400, 400},
			{"rest < 10", 900, 1000},
			{"i >= 21000 AND i < 21300", 300, 300},
			{"i >= 36000", 900, 1000},
			{"i < 0", 0, 0},
		} {
			doc, err := spec.Parse(fmt.Appendf(nil, "model: m\nstream: {topic: t}\nlabel: {column: y}\nwhere: %s", c.where), "job.yaml")
			if err != nil {
				t.Fatal(err)
			}
			j := asPlaced(&openedJob{doc: doc, topic: topic, info: info})
			counts := map[string]int64{}
			add := func(name string, batches []arrow.RecordBatch, err error) {
				if err != nil {
					t.Fatal(err)
				}
				counts[name] += 0
				for _, rec := range batches {
					counts[name] += rec.NumRows()
				}
				rows.ReleaseAll(batches)
			}
			sample, err := j.sampleForFeatureInference(t.Context())
			add("features", nil, err)
			for _, batches := range sample {
				add("features", batches, nil)
			}
			first, err := j.readFirstTopicRows(t.Context(), doc.Spec, sampleRows)
			add("first rows", first, err)
			add("labels", nil, j.sampleEachPartition(t.Context(), sampleRows, func(rec arrow.RecordBatch) { counts["labels"] += rec.NumRows() }))
			for name, n := range counts {
				if n < c.least || n > c.most {
					t.Errorf("%d partitions, %+v: the sample for %s has %d rows", partitions, c, name, n)
				}
			}
		}
	}
}
