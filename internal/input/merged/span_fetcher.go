package merged

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// skipRows is the largest number of offsets that a reader skips by reading them. For a longer distance a new reader is
// opened.
const skipRows = 1 << 15

// A SpanFetcher returns the rows of the merged log, which is all partitions in time order, one order.Span at a time. A
// row's rank is its position in that log. The SpanFetcher reads each partition once for all callers, as long as they
// request spans in rank order and above the rank given to DropBeforeRank. Other requests are slower but return the same rows.
// It is safe for concurrent use.
type SpanFetcher struct {
	topic  source.Topic
	parts  []partitionBuffer
	open   func(p int, offset int64) (source.Reader, error)
	cancel context.CancelFunc

	mu    sync.Mutex
	marks []order.Span // guarded by mu; for each opened span, its start in the merged log (Rank) and in the partitions (From); sorted by Rank
}

// partitionBuffer holds the reader of one partition and the batches that it has read.
type partitionBuffer struct {
	turn    chan struct{} // lock for the other fields; holds a token while a goroutine uses them
	reader  source.Reader
	batches []tidemill.Batch // batches read so far, with contiguous offsets
}

// NewSpanFetcher returns a SpanFetcher for the given number of partitions, starting at partition 0. It takes ownership of the
// topic.
func NewSpanFetcher(topic source.Topic, partitions int) *SpanFetcher {
	ctx, cancel := context.WithCancel(context.Background()) // readers outlive the calls that open them
	f := &SpanFetcher{topic: topic, parts: make([]partitionBuffer, partitions), cancel: cancel}
	f.open = func(p int, offset int64) (source.Reader, error) { return topic.Reader(ctx, p, offset) }
	for p := range f.parts {
		f.parts[p].turn = make(chan struct{}, 1)
	}
	return f
}

// Close releases all rows and closes the topic. No other call may be under way.
func (f *SpanFetcher) Close() {
	f.cancel()
	var all errgroup.Group // close readers in parallel, because each close needs a request to the server
	all.SetLimit(maxConcurrentOpens)
	for p := range f.parts {
		all.Go(func() error { f.parts[p].reset(); return nil })
	}
	_ = all.Wait()
	f.topic.Close()
}

// reset closes the reader and releases all rows.
func (q *partitionBuffer) reset() {
	if q.reader != nil {
		q.reader.Close()
	}
	for _, b := range q.batches {
		b.Rows.Release()
	}
	q.reader, q.batches = nil, nil
}

// dropBelowOffset releases the batches below an offset.
func (q *partitionBuffer) dropBelowOffset(below int64) {
	n := 0
	for ; n < len(q.batches) && q.batches[n].Range.Next <= below; n++ {
		q.batches[n].Rows.Release()
	}
	q.batches = slices.Delete(q.batches, 0, n)
}

// DropBeforeRank frees the rows before a position (rank) in the merged log. The caller will request no more spans that begin
// before that position.
func (f *SpanFetcher) DropBeforeRank(rank int64) {
	var below tidemill.Cut
	f.mu.Lock()
	for len(f.marks) > 0 && f.marks[0].Rank <= rank {
		below, f.marks = f.marks[0].From, f.marks[1:]
	}
	f.mu.Unlock()
	for p, offset := range below {
		select {
		case f.parts[p].turn <- struct{}{}:
			f.parts[p].dropBelowOffset(offset)
			<-f.parts[p].turn
		default: // the partition is in use; a later call to DropBeforeRank drops these batches
		}
	}
}

// readRange reads the offsets rng of a partition and returns their batches, which the caller releases. The caller holds the
// partition's lock, the channel turn.
func (f *SpanFetcher) readRange(ctx context.Context, p int, rng tidemill.Range) (_ []tidemill.Batch, err error) {
	q := &f.parts[p]
	for {
		if batches := batchesCovering(q.batches, rng); batches != nil {
			return batches, nil
		}
		if q.reader != nil {
			first := q.reader.Position()
			if len(q.batches) > 0 {
				first = q.batches[0].Range.First
			}
			if rng.First < first || rng.First > q.reader.Position()+skipRows {
				q.reset()
			}
		}
		if q.reader == nil {
			q.reset()
			if q.reader, err = f.open(p, rng.First); err != nil {
				q.reader = nil
				return nil, err
			}
			source.AllowReuse(q.reader)
		}
		skipping := q.reader.Position() < rng.First
		b, err := q.reader.Next(ctx, readRows)
		switch {
		case err == nil:
			q.batches = append(q.batches, b)
		case ctx.Err() != nil:
			return nil, ctx.Err()
		default:
			q.reset()
			if !skipping { // retention may have dropped the rows being skipped, so retry with a new reader
				return nil, err
			}
		}
	}
}

// Open waits for the rows of a span of the merged log, and returns a LaneShareIterator of the subset that share selects, such as one
// worker's batches. Rows found in cache are not read from the topic. The caller closes the LaneShareIterator.
func (f *SpanFetcher) Open(ctx context.Context, cache *Cache, span order.Span, share order.Share) (*LaneShareIterator, error) {
	f.mu.Lock()
	if n := len(f.marks); n == 0 || f.marks[n-1].Rank < span.Rank {
		f.marks = append(f.marks, order.Span{Rank: span.Rank, From: span.From})
	}
	f.mu.Unlock()
	v := newLaneShareIterator(span, share)
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(maxConcurrentOpens)
	for p, next := range span.CutAt(span.End()) {
		q, rng := &f.parts[p], tidemill.Range{First: span.From[p], Next: next}
		if rng.Empty() {
			continue
		}
		if v.parts[p].batches = cache.get(p, rng); v.parts[p].batches != nil {
			continue
		}
		select {
		case q.turn <- struct{}{}:
			v.parts[p].batches = batchesCovering(q.batches, rng)
			<-q.turn
			if v.parts[p].batches != nil {
				continue
			}
		default:
		}
		all.Go(func() error {
			select {
			case q.turn <- struct{}{}:
				defer func() { <-q.turn }()
			case <-ctx.Done():
				return ctx.Err()
			}
			var err error
			v.parts[p].batches, err = f.readRange(ctx, p, rng)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		v.Close()
		return nil, err
	}
	return v, nil
}
