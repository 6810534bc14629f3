package autospec

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A sample keeps its limit, and does not depend on the batches. While it has many values, it has all rows of each.
func TestKeySample(t *testing.T) {
	const n, limit = 100_000, 8000
	random := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for _, values := range []int64{20_000, 50} {
		b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{{Name: "key", Type: arrow.PrimitiveTypes.Int64}}, nil))
		inTopic := map[int64]int{}
		for range n {
			key := random.Int64N(values)
			inTopic[key]++
			b.Field(0).(*array.Int64Builder).Append(key)
		}
		topic := b.NewRecordBatch()
		sample := func(batch int64) (keys []int64) {
			k := keySample{column: "key", limit: limit}
			for from := int64(0); from < n; from += batch {
				if err := k.add(topic.NewSlice(from, min(n, from+batch))); err != nil {
					t.Fatal(err)
				}
			}
			if err := k.freeDroppedRows(); err != nil {
				t.Fatal(err)
			}
			defer rows.ReleaseAll(k.batches)
			for _, rec := range k.batches {
				keys = append(keys, rec.Column(0).(*array.Int64).Int64Values()...)
			}
			return keys
		}
		keys := sample(n)
		if len(keys) > limit || len(keys) < limit/3 || !slices.Equal(keys, sample(1+random.Int64N(3000))) {
			t.Errorf("%d values: the sample has %d rows, or depends on the batches", values, len(keys))
		}
		inSample := map[int64]int{}
		for _, key := range keys {
			inSample[key]++
		}
		for key, count := range inSample {
			if values > leastSampledValues && count != inTopic[key] {
				t.Fatalf("value %d has %d of its %d rows", key, count, inTopic[key])
			}
		}
		if values < leastSampledValues && len(inSample) != int(values) {
			t.Errorf("%d of %d values are left", len(inSample), values)
		}
	}
}
