package kafka

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// prefetcher fetches and decodes a partition's records in one goroutine, up to Config.PrefetchBytes ahead of the
// reader. It normally gets its records from fetch requests shared with other readers (see polls), and otherwise sends
// its own. If a broker or a leader is lost, it resumes at the same offset.
type prefetcher struct {
	name   string // topic and partition, for messages
	cfg    *Config
	fetch  *fetcher
	polls  *sharedFetcher
	sub    *fetchSubscription
	cancel context.CancelFunc
	done   chan struct{} // closed when the goroutine has ended

	failures *sync.Map // Stream.failures

	// decode converts the records in [from, got.next) to batches, in order. Only the fetching goroutine calls it.
	decode func(ctx context.Context, got fetchResult, from int64) ([]decodedBatch, error)
	// free releases the state of decode. It is called when the goroutine ends.
	free func()

	wake     chan struct{} // signaled when a batch is queued or err is set; capacity 1
	consumed chan struct{} // signaled when the reader takes a batch; capacity 1

	mu    sync.Mutex
	queue []decodedBatch // guarded by mu; decoded batches that the reader has not taken yet
	sizes []int          // guarded by mu; size in bytes of each batch in queue
	bytes int            // guarded by mu; total size of the queued batches, in bytes
	nrows int            // guarded by mu; number of rows in queue
	end   int64          // guarded by mu; last known end of the log, in the same offsets as the batches
	err   error          // guarded by mu; the error that stopped the prefetcher

	at int64 // next Kafka offset to fetch; used only by the fetching goroutine
}

// decodedBatch is a batch together with the data needed to compute its stamps.
type decodedBatch struct {
	tidemill.Batch
	write string  // for a frame, the value of its source.WriteHeader, or "" if it has none
	times []int64 // for plain records, the timestamp of each row in Unix nanoseconds
}

func (s *Stream) newPrefetcher(topic string, id topicID, p int, holes bool, at, end int64) *prefetcher {
	s.polls.addReaderCount(1)
	return &prefetcher{
		name: fmt.Sprintf("topic %q partition %d", topic, p), cfg: &s.cfg, failures: &s.failures, at: at, end: end,
		fetch: newFetcher(s.c, topic, id, p, holes), done: make(chan struct{}),
		polls: s.polls, sub: &fetchSubscription{topic: topic, id: id, p: int32(p), wake: make(chan struct{}, 1)},
		wake: make(chan struct{}, 1), consumed: make(chan struct{}, 1),
	}
}

// start starts the fetching goroutine. decode and free must be set first.
func (a *prefetcher) start() {
	// The reader lives until Close, so it cannot use the context of the call that created it.
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	go a.run(ctx)
}

func notifyNonBlocking(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

func (a *prefetcher) run(ctx context.Context) {
	defer close(a.done)
	defer a.free()
	defer a.failures.Delete(a)
	wait, refused := retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}, 0 // the variable refused counts consecutive failures
	for {
		err := a.fetchAndQueue(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			if refused > 0 {
				a.failures.Delete(a)
			}
			refused = 0
			wait.Reset()
			continue
		}
		a.polls.unsubscribe(a.sub) // unsubscribe, because the shared requests may have advanced beyond this reader's position
		if !isTransient(err) {
			a.mu.Lock()
			a.err = err
			a.mu.Unlock()
			notifyNonBlocking(a.wake)
			return
		}
		a.failures.Store(a, err)
		a.cfg.Logger.Debug("reader starts over", "of", a.name, "offset", a.at, "err", err)
		if !wait.Wait(ctx) {
			return
		}
		if refused++; refused == 6 { // warn once per outage, after about a second of failures
			a.cfg.Logger.Warn("a partition cannot be read; retrying", "what", a.name, "offset", a.at, "err", err)
		}
	}
}

// nextRecords returns the records from the prefetcher's current offset on. An empty result means that the caller should try
// again.
func (a *prefetcher) nextRecords(ctx context.Context) (fetchResult, error) {
	none := fetchResult{next: a.at}
	ans, ok, on := a.polls.takeResponse(a.sub)
	switch {
	case ok && ans.from == a.at:
		if got, err := a.fetch.read(ans.part, a.at); err == nil && got.next > a.at {
			return got, nil
		}
		a.polls.unsubscribe(a.sub)
	case ok:
		a.polls.unsubscribe(a.sub)
	case on:
		t := time.NewTimer(shortPoll)
		defer t.Stop()
		select {
		case <-a.sub.wake:
			return none, nil
		case <-ctx.Done():
			return none, ctx.Err()
		case <-t.C:
		}
		if !a.polls.unsubscribeIfUnrequested(a.sub) {
			select {
			case <-a.sub.wake:
				return none, nil
			case <-ctx.Done():
				return none, ctx.Err()
			}
		}
	}
	_, most := a.polls.prefetchLimits()
	a.fetch.maxBytes = int32(most)
	got, err := a.fetch.fetch(ctx, a.at)
	if err != nil {
		return got, err
	}
	if a.fetch.gaps.seen > 0 {
		retry.Sleep(ctx, longPoll)
		return got, ctx.Err() // repeated direct fetches must first confirm the suspected gap in the offsets, so do not rejoin the shared fetch requests yet
	}
	a.sub.hidesOffsets = a.fetch.hidesOffsets
	a.polls.subscribe(a.sub, a.fetch.leader, got.next)
	return got, nil
}

// fetchAndQueue waits for free buffer space, and then fetches and queues one set of records.
func (a *prefetcher) fetchAndQueue(ctx context.Context) error {
	for {
		most, _ := a.polls.prefetchLimits()
		a.mu.Lock()
		full := a.bytes >= most/2
		a.mu.Unlock()
		if !full {
			break
		}
		select {
		case <-a.consumed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	got, err := a.nextRecords(ctx)
	if err != nil || got.next == a.at {
		return err
	}
	batches, err := a.decode(ctx, got, a.at)
	if err != nil {
		return err
	}
	size := 0
	for _, r := range got.records {
		size += len(r.Value) + 64
		for _, h := range r.Headers {
			size += len(h.Value)
		}
	}
	a.at = got.next
	if len(batches) == 0 {
		return nil
	}
	a.mu.Lock()
	for _, b := range batches {
		a.queue = append(a.queue, b)
		a.sizes = append(a.sizes, size/len(batches))
		a.bytes += size / len(batches)
		a.nrows += int(b.Rows.NumRows())
		a.end = max(a.end, b.Range.Next)
	}
	a.mu.Unlock()
	notifyNonBlocking(a.wake)
	return nil
}

// dequeueBatch removes the queue's first batch.
func (a *prefetcher) dequeueBatch() (decodedBatch, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.queue) == 0 {
		return decodedBatch{}, false
	}
	b := a.queue[0]
	a.queue[0] = decodedBatch{}
	a.bytes -= a.sizes[0]
	a.nrows -= int(b.Rows.NumRows())
	a.queue, a.sizes = a.queue[1:], a.sizes[1:]
	notifyNonBlocking(a.consumed)
	return b, true
}

// wait blocks until a batch may be available. It returns the prefetcher's error if it has stopped and the queue is
// empty.
func (a *prefetcher) wait(ctx context.Context) error {
	a.mu.Lock()
	err, empty := a.err, len(a.queue) == 0
	a.mu.Unlock()
	if !empty {
		return nil
	}
	if err != nil {
		return err
	}
	select {
	case <-a.wake:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// queuedRowsAndLogEnd returns the number of queued rows and the last known end of the log.
func (a *prefetcher) queuedRowsAndLogEnd() (rows int, end int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.nrows, a.end
}

func (a *prefetcher) close() {
	a.cancel()
	<-a.done
	a.polls.unsubscribe(a.sub)
	a.polls.addReaderCount(-1)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range a.queue {
		b.Rows.Release()
	}
	a.queue, a.sizes, a.bytes, a.nrows = nil, nil, 0, 0
	a.err = fmt.Errorf("the reader is closed: %w", tidemill.ErrUnavailable)
}

// releaseBatches frees batches that will not be queued, and returns err.
func releaseBatches(batches []decodedBatch, err error) ([]decodedBatch, error) {
	for _, b := range batches {
		b.Rows.Release()
	}
	return nil, err
}

// isTombstone reports whether r has no value, which marks its key as deleted.
func isTombstone(r *kgo.Record) bool { return r.Value == nil }
