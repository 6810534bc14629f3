package merged

import (
	"context"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// poisoningTopic is a topic whose readers overwrite each batch when it is released.
type poisoningTopic struct{ source.Topic }

func (t poisoningTopic) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	r, err := t.Topic.Reader(ctx, p, offset)
	return poisoningReader{r}, err
}

type poisoningReader struct{ source.Reader }

func (r poisoningReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	b, err := r.Reader.Next(ctx, most)
	if err == nil {
		b.Rows, err = rows.Copy(b.Rows, poisoningAllocator{memory.DefaultAllocator})
	}
	return b, err
}

type poisoningAllocator struct{ memory.Allocator }

func (poisoningAllocator) Free(b []byte) { clear(b) }

// The partitions' readers reuse memory, but the callers of Scan may keep values after they have released the rows.
func TestScannedValuesOutliveThePartitionsBatches(t *testing.T) {
	const appends, each = 12, 3000
	ctx := t.Context()
	topic := must(mem.New(mem.Config{}).Create(ctx, "t", 2, schema))
	var want []int64
	for i := range appends {
		for range each {
			want = append(want, int64(len(want)+1))
		}
		must(topic.Append(ctx, i%2, record(want[i*each:]...), ""))
	}
	info := must(topic.Info(ctx))
	var kept [][]int64
	err := Scan(ctx, poisoningTopic{topic}, info, &byTime, info.First, info.Next, func(b tidemill.Batch, _ order.Span) (bool, error) {
		kept = append(kept, timesOf(b))
		b.Rows.Release()
		return true, nil
	})
	if err != nil || !slices.Equal(slices.Concat(kept...), want) {
		t.Errorf("the scan returned other values, or the error %v", err)
	}
}
