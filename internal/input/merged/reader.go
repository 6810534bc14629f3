package merged

import (
	"context"
	"io"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A Reader returns the rows of all partitions in time order. For rows that were in the topic when a job was submitted,
// this is the job's order. Later rows may be in a different order if they arrive out of time order. A Reader is not
// safe for concurrent use.
type Reader struct {
	seq   *Sequencer
	cache *Cache
	fetch *SpanFetcher
	queue *order.SpanQueue
}

// NewReader starts reading the partitions at the offsets in cfg.From. info is the current state of the topic. The
// caller closes the Reader, and then the topic.
func NewReader(ctx context.Context, topic source.Topic, info source.Info, cfg Config) (*Reader, error) {
	cfg.Cache = new(Cache)
	seq, err := NewSequencer(ctx, topic, info, cfg)
	if err != nil {
		return nil, err
	}
	return &Reader{seq: seq, cache: cfg.Cache, fetch: NewSpanFetcher(nopCloseTopic{topic}, len(cfg.From)), queue: order.NewSpanQueue(0, cfg.From)}, nil
}

// nopCloseTopic wraps a topic so that Close does nothing. The topic's owner closes it.
type nopCloseTopic struct{ source.Topic }

func (nopCloseTopic) Close() error { return nil }

// Close stops reading.
func (r *Reader) Close() {
	r.seq.Close()
	r.fetch.Close()
	r.cache.Clear()
}

// Cut returns the offsets below which Next has returned all rows.
func (r *Reader) Cut() tidemill.Cut { return r.queue.Cut() }

// Next waits for the next rows and returns them. The argument most is an approximate limit on their number. The batch's
// offsets are the rows' positions in the merged log (the ranks of the returned span), counted from the Reader's first
// row. The caller releases the rows. At the end of a bounded Reader the error is io.EOF.
func (r *Reader) Next(ctx context.Context, most int64) (b tidemill.Batch, span order.Span, err error) {
	next, err := r.seq.Next(ctx, most, time.Time{})
	if err != nil {
		return b, span, err
	}
	if next.Rows == 0 {
		return b, span, io.EOF
	}
	r.queue.Add(next.Picks)
	span = r.queue.Take(next.Rows)
	v, err := r.fetch.Open(ctx, r.cache, span, order.Share{Rows: span.Rows, Every: span.Rows})
	if err != nil {
		return b, span, err
	}
	defer v.Close()
	r.fetch.DropBeforeRank(span.Rank)
	r.cache.Drop(r.queue.Cut())
	b, err = v.Next(span.Rank, span.Rows, nil)
	return b, span, err
}

// Split divides a batch from Reader.Next into one batch per partition, with the rows' offsets in the topic. The caller
// may have removed rows from b or added columns. The caller releases the results, and still owns b.
func Split(b tidemill.Batch, span order.Span) (out []tidemill.Batch, err error) {
	ranks := make([]int64, b.Rows.NumRows())
	for i := range ranks {
		ranks[i] = b.Offset(i)
	}
	index, offsets, i := make([][]int, len(span.From)), make([][]int64, len(span.From)), 0
	for p, offset := range span.Locate(ranks) {
		index[p], offsets[p], i = append(index[p], i), append(offsets[p], offset), i+1
	}
	for p, next := range span.CutAt(span.End()) {
		part := tidemill.Batch{Partition: p, Range: tidemill.Range{First: span.From[p], Next: next}, Appended: b.Appended}
		if part.Range.Empty() {
			continue
		}
		if int64(len(index[p])) < next-part.Range.First {
			part.Offsets = append([]int64{}, offsets[p]...)
		}
		if len(index[p]) == 0 {
			part.Rows = b.Rows.NewSlice(0, 0)
		} else if part.Rows, err = rows.TakeByIndex(b.Rows, index[p], nil); err != nil {
			for _, part := range out {
				part.Rows.Release()
			}
			return nil, err
		}
		out = append(out, part)
	}
	return out, nil
}
