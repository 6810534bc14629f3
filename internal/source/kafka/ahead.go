package kafka

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/retry"
)

// ahead decodes ahead of a reader, within Config.PrefetchBytes, what comes by requests that it shares with other readers
// (polls). One goroutine does it. It asks by itself where nothing came yet, and starts over where it was whenever a
// broker or a leader is lost.
type ahead struct {
	name   string // what is read, for messages
	cfg    *Config
	fetch  *fetcher
	polls  *polls
	place  *place
	cancel context.CancelFunc
	done   chan struct{} // closed when the goroutine has ended

	// decode makes batches of records of [from, next), in order. It belongs to the goroutine.
	decode func(ctx context.Context, got fetched, from int64) ([]decoded, error)
	// free releases what decode keeps, once the goroutine has ended.
	free func()

	wake chan struct{} // holds one: something was queued, or err was set
	room chan struct{} // holds one: something was taken

	mu    sync.Mutex
	queue []decoded // guarded by mu
	sizes []int     // guarded by mu; bytes of each in queue
	bytes int       // guarded by mu; sum of sizes
	nrows int       // guarded by mu; of queue
	end   int64     // guarded by mu; the log's end as heard, in the offsets of the batches
	err   error     // guarded by mu; why there will be no more

	at int64 // Kafka's offset to go on from; the goroutine's
}

// decoded is a batch with the data that its stamps are made of.
type decoded struct {
	tidemill.Batch
	write string  // for a frame, the value of its source.WriteHeader, or "" if it has none
	times []int64 // for plain records, the timestamp of each row in Unix nanoseconds
}

func (s *Stream) newAhead(topic string, id topicID, p int, holes bool, at, end int64) *ahead {
	s.polls.register(1)
	return &ahead{
		name: fmt.Sprintf("topic %q partition %d", topic, p), cfg: &s.cfg, at: at, end: end,
		fetch: newFetcher(s.c, topic, id, p, holes), done: make(chan struct{}),
		polls: s.polls, place: &place{topic: topic, id: id, p: int32(p), wake: make(chan struct{}, 1)},
		wake: make(chan struct{}, 1), room: make(chan struct{}, 1),
	}
}

// start begins to read; decode and free are set.
func (a *ahead) start() {
	// The reader lives until Close, longer than the call that made it.
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	go a.run(ctx)
}

func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

func (a *ahead) run(ctx context.Context) {
	defer close(a.done)
	defer a.free()
	wait, refused := retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}, 0 // times, one after the other
	for {
		err := a.step(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			refused = 0
			wait.Reset()
			continue
		}
		a.polls.leave(a.place) // which may be further than a.at
		if !passing(err) {
			a.mu.Lock()
			a.err = err
			a.mu.Unlock()
			signal(a.wake)
			return
		}
		a.cfg.Logger.Debug("reader starts over", "of", a.name, "offset", a.at, "err", err)
		if !wait.Wait(ctx) {
			return
		}
		if refused++; refused == 6 { // for more than a second; once for each time that it lasts
			a.cfg.Logger.Warn("cannot read on; trying until it works", "what", a.name, "offset", a.at, "err", err)
		}
	}
}

// next returns what follows a.at, or nothing where it has to be asked again.
func (a *ahead) next(ctx context.Context) (fetched, error) {
	none := fetched{next: a.at}
	ans, ok, on := a.polls.take(a.place)
	switch {
	case ok && ans.from == a.at:
		if got, err := a.fetch.read(ans.part, a.at); err == nil && got.next > a.at {
			return got, nil
		}
		a.polls.leave(a.place)
	case ok:
		a.polls.leave(a.place)
	case on:
		t := time.NewTimer(shortPoll)
		defer t.Stop()
		select {
		case <-a.place.wake:
			return none, nil
		case <-ctx.Done():
			return none, ctx.Err()
		case <-t.C:
		}
		if !a.polls.late(a.place) {
			select {
			case <-a.place.wake:
				return none, nil
			case <-ctx.Done():
				return none, ctx.Err()
			}
		}
	}
	_, most := a.polls.room()
	a.fetch.maxBytes = int32(most)
	got, err := a.fetch.fetch(ctx, a.at)
	if err != nil {
		return got, err
	}
	if a.fetch.gaps.seen > 0 {
		retry.Sleep(ctx, longPoll)
		return got, ctx.Err() // whether there is a gap shows in a while, to who asks for nothing else
	}
	a.place.fences = a.fetch.fences
	a.polls.join(a.place, a.fetch.leader, got.next)
	return got, nil
}

// step waits for room and fetches once.
func (a *ahead) step(ctx context.Context) error {
	for {
		most, _ := a.polls.room()
		a.mu.Lock()
		full := a.bytes >= most/2
		a.mu.Unlock()
		if !full {
			break
		}
		select {
		case <-a.room:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	got, err := a.next(ctx)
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
	signal(a.wake)
	return nil
}

// take removes the queue's first batch.
func (a *ahead) take() (decoded, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.queue) == 0 {
		return decoded{}, false
	}
	b := a.queue[0]
	a.queue[0] = decoded{}
	a.bytes -= a.sizes[0]
	a.nrows -= int(b.Rows.NumRows())
	a.queue, a.sizes = a.queue[1:], a.sizes[1:]
	signal(a.room)
	return b, true
}

// wait waits until there is something to take, or never will be.
func (a *ahead) wait(ctx context.Context) error {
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

// buffered returns the rows that are queued and the log's end as heard.
func (a *ahead) buffered() (rows int, end int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.nrows, a.end
}

func (a *ahead) close() {
	a.cancel()
	<-a.done
	a.polls.leave(a.place)
	a.polls.register(-1)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range a.queue {
		b.Rows.Release()
	}
	a.queue, a.sizes, a.bytes, a.nrows = nil, nil, 0, 0
	a.err = fmt.Errorf("the reader is closed: %w", tidemill.ErrUnavailable)
}

// release frees batches that will not be queued, and returns err.
func release(batches []decoded, err error) ([]decoded, error) {
	for _, b := range batches {
		b.Rows.Release()
	}
	return nil, err
}

// hollow reports whether r is a tombstone: a record without a value, which says that its key was deleted.
func hollow(r *kgo.Record) bool { return r.Value == nil }
