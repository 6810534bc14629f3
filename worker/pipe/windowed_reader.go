package pipe

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// windowedReader reads one partition of a windowedTopic.
type windowedReader struct {
	topic *windowedTopic
	part  *windowedPartition // guarded by topic.mu
	next  int64
	last  arrow.RecordBatch // the rows that Next has last returned, which the lane owns
}

// Next implements source.Reader. A call also declares that the lane has processed all earlier rows.
func (r *windowedReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	for {
		if b, ok := r.take(int64(most)); ok {
			r.next, r.last = b.Range.Next, b.Rows
			return b, nil
		}
		select {
		case <-r.part.filled:
		case <-ctx.Done():
			return tidemill.Batch{}, ctx.Err()
		}
	}
}

// take returns the next rows if they are queued.
func (r *windowedReader) take(most int64) (tidemill.Batch, bool) {
	r.topic.mu.Lock()
	defer r.topic.mu.Unlock()
	r.part.done = r.next
	r.part.dropPassedRows()
	signal(r.topic.moved)
	if len(r.part.queue) == 0 {
		return tidemill.Batch{}, false
	}
	b := r.part.queue[0]
	return b.Slice(tidemill.Range{First: r.next, Next: min(b.Range.Next, r.next+most)}), true
}

// Buffered implements source.Reader. It counts no rows.
func (r *windowedReader) Buffered() (rows int, end int64) {
	r.topic.mu.Lock()
	defer r.topic.mu.Unlock()
	return 0, max(r.part.end, r.next)
}

// Position implements source.Reader.
func (r *windowedReader) Position() int64 { return r.next }

// Close implements source.Reader.
func (r *windowedReader) Close() error { return nil }

// AppendArrivals implements source.ArrivalReader, for the copy of a table.
func (r *windowedReader) AppendArrivals(dst []int64) []int64 {
	return append(dst, addedColumn(r.last, arrivalColumn).(*array.Int64).Int64Values()...)
}

// AppendStamps implements source.WriteStampReader, for a pipe whose target has several partitions.
func (r *windowedReader) AppendStamps(dst []source.WriteStamp) []source.WriteStamp {
	return appendStampsOfColumn(dst, addedColumn(r.last, stampColumn))
}

// topicWithColumn adds a column to the rows of a topic, so that what only a reader knows about them passes through the merge.
type topicWithColumn struct {
	source.Topic
	name   string
	values func(source.Reader, tidemill.Batch) arrow.Array // returns the column for the reader's last batch
}

// Reader implements source.Topic.
func (t topicWithColumn) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	r, err := t.Topic.Reader(ctx, p, offset)
	return readerWithColumn{r, t}, err
}

type readerWithColumn struct {
	source.Reader
	topic topicWithColumn
}

// Next implements source.Reader.
func (r readerWithColumn) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	b, err := r.Reader.Next(ctx, most)
	if err != nil {
		return b, err
	}
	defer b.Rows.Release()
	column := r.topic.values(r.Reader, b)
	defer column.Release()
	b.Rows = rows.WithColumns(b.Rows, []string{r.topic.name}, []arrow.Array{column})
	return b, nil
}

// AppendStamps implements source.WriteStampReader.
func (r readerWithColumn) AppendStamps(dst []source.WriteStamp) []source.WriteStamp {
	return source.AppendStamps(dst, r.Reader)
}

// arrivalsAsColumn returns the values of arrivalColumn for the batch that r has returned last.
func arrivalsAsColumn(r source.Reader, b tidemill.Batch) arrow.Array {
	builder := array.NewInt64Builder(memory.DefaultAllocator)
	defer builder.Release()
	builder.AppendValues(source.Arrivals(r, b), nil)
	return builder.NewArray()
}
