package control

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/trial"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// The losses of a trial must be the same bits however the producer split the rows into writes.
func TestTrialsIgnoreTheLengthsOfWrites(t *testing.T) {
	const n = 3000
	schema := arrow.NewSchema([]arrow.Field{{Name: "x", Type: arrow.PrimitiveTypes.Float64}, {Name: "y", Type: arrow.PrimitiveTypes.Float64}}, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	r := rand.New(rand.NewPCG(1, 2))
	for range n {
		x := r.NormFloat64()
		b.Field(0).(*array.Float64Builder).Append(x)
		b.Field(1).(*array.Float64Builder).Append(x*x + r.NormFloat64())
	}
	all := b.NewRecordBatch()
	defer all.Release()
	s := &tidemill.Spec{Model: "m", Stream: tidemill.StreamSpec{Topic: "t"}, Label: tidemill.LabelSpec{Column: "y"}}
	if err := autospec.InferSettings(s, schema, autospec.TopicRowSample{{all}}, nil); err != nil {
		t.Fatal(err)
	}
	s = (&autospec.LabelAggregates{}).AddToSpec(s) // fills in the defaults

	stream := mem.New(mem.Config{})
	defer stream.Close()
	var want [][]float64
	for _, write := range []int64{n, 1, 37, 512, 1000} {
		topic, err := stream.Create(t.Context(), fmt.Sprint("t", write), 1, schema)
		if err != nil {
			t.Fatal(err)
		}
		for from := int64(0); from < n; from += write {
			part := all.NewSlice(from, min(n, from+write))
			_, err := topic.Append(t.Context(), 0, part, "")
			part.Release()
			if err != nil {
				t.Fatal(err)
			}
		}
		info, err := topic.Info(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var got [][]float64
		train := func(log []arrow.RecordBatch, err error) {
			defer rows.ReleaseAll(log)
			if err != nil {
				t.Fatal(err)
			}
			scores, err := trial.Sample{Schema: schema, Batches: log}.Score(t.Context(), s)
			if err != nil || len(scores.Losses) != n {
				t.Fatalf("writes of %d rows: %v, %v", write, scores, err)
			}
			got = append(got, scores.Losses)
		}
		train(asPlaced(&openedJob{topic: topic, info: info}).readFirstTopicRows(t.Context(), s, n))
		train(asPlaced(&openedJob{topic: topic, info: info}).sampleRowsForFeatureTrial(t.Context(), s))
		if want == nil {
			want = got
		} else if !reflect.DeepEqual(got, want) {
			t.Errorf("writes of %d rows give other losses than one write", write)
		}
	}
}
