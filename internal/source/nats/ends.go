package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/source"
)

// end is where a log ended with the message of a sequence: the offset that the next row got. The
// log itself says it as long as it holds that message. Somebody else may take it away, by a limit
// of age or by hand, and offsets must go on nevertheless: so the bucket keeps an end of each
// partition, which follows the log by a moment.
type end struct {
	Seq  uint64 `json:"seq"`
	Next int64  `json:"next"`
}

const (
	// noteEvery is how often a partition's end is written while it moves.
	noteEvery = 100 * time.Millisecond
	// noteWait is how long the end of a log that was emptied is waited for: its writer may live.
	noteWait = 5 * noteEvery
	// mostRows is more than a message holds: a row takes a bit at least.
	mostRows = 8 * MaxAppendBytes
)

// notes is what the bucket has yet to be told of a partition.
type notes struct {
	end     end
	keys    map[string]lastKey // by prefix
	writing bool               // a goroutine does it
}

// reached notes that the log goes on at next after the message of sequence seq.
func (p *partition) reached(seq uint64, next int64) {
	p.hear(next)
	p.mu.Lock()
	if seq > p.known.Seq {
		p.known = end{seq, next}
	}
	p.mu.Unlock()
}

// tell has the bucket told, soon, that the log ends there, and with which last key, as acknowledged over link.
func (p *partition) tell(link uint64, at end, prefix string, k lastKey) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if link != p.seenOver || at.Seq <= p.notes.end.Seq {
		return
	}
	p.notes.end = at
	if k.number >= 0 && !isRequest(prefix) {
		if p.notes.keys == nil {
			p.notes.keys = map[string]lastKey{}
		}
		p.notes.keys[prefix] = k
	}
	if !p.notes.writing && p.t.s.begin() {
		p.notes.writing = true
		go p.write()
	}
}

// write tells the bucket until there is nothing new.
func (p *partition) write() {
	s := p.t.s
	defer s.writers.Done()
	for told := (end{}); ; {
		p.mu.Lock()
		link, at, keys := p.seenOver, p.notes.end, p.notes.keys
		p.notes.keys = nil
		if at == told || at == (end{}) {
			p.notes.writing = false
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()
		// Whoever appends does not wait for this.
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		err := p.note(ctx, link, at, keys)
		cancel()
		if err != nil {
			s.cfg.Logger.Debug("the end of a partition was not noted", "partition", p.String(), "err", err)
		}
		told = at
		select {
		case <-s.closing:
		case <-time.After(noteEvery):
		}
	}
}

func (p *partition) note(ctx context.Context, link uint64, at end, keys map[string]lastKey) error {
	for prefix, k := range keys {
		err := raise(ctx, p.t.s, link, lastKeyKey(p.t.name, p.t.identity, p.p, prefixToken(prefix)), purgedKey{prefix, k.number, k.rows},
			func(old purgedKey) bool { return old.Number >= k.number })
		if err != nil {
			return err
		}
	}
	return raise(ctx, p.t.s, link, endKey(p.t.name, p.t.identity, p.p), at, func(old end) bool { return old.Seq >= at.Seq })
}

// raise writes v under key unless what is there is at least as new. It writes over connection link only.
func raise[T any](ctx context.Context, s *Stream, link uint64, key string, v T, enough func(old T) bool) error {
	kv, err := s.bucket(ctx)
	if err != nil {
		return err
	}
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode %s: %w", key, err)
	}
	for ctx.Err() == nil && s.nc.IsConnected() {
		data, rev, err := s.value(ctx, key)
		switch {
		case s.link() != link:
			return fmt.Errorf("write %s: the connection was lost meanwhile: %w", key, tidemill.ErrUnavailable)
		case errors.Is(err, jetstream.ErrKeyNotFound):
			_, err = kv.Create(ctx, key, b)
		case err != nil:
			return err
		default:
			var old T
			if json.Unmarshal(data, &old) == nil && enough(old) {
				return nil
			}
			_, err = kv.Update(ctx, key, b, rev)
		}
		if err == nil || !errors.Is(err, jetstream.ErrKeyExists) && !errors.Is(err, jetstream.ErrKeyRevisionMismatch) && !isConflict(err) {
			return err
		}
	}
	return fmt.Errorf("write %s: %w", key, tidemill.ErrUnavailable)
}

// notedEnd returns the end that the bucket has; the zero end where it has none.
func (p *partition) notedEnd(ctx context.Context) (e end, err error) {
	data, _, err := p.t.s.value(ctx, endKey(p.t.name, p.t.identity, p.p))
	switch {
	case errors.Is(err, jetstream.ErrKeyNotFound):
		return end{}, nil
	case err != nil:
		return end{}, wrap(err, "read where %v ended", p)
	case json.Unmarshal(data, &e) != nil:
		return end{}, nil
	}
	return e, nil
}

// lastEnd returns the newest end that is known here or to the bucket, up to sequence last. It waits
// a moment for one of last itself, which its writer may be about to note.
func (p *partition) lastEnd(ctx context.Context, last uint64) (end, error) {
	p.mu.Lock()
	best := p.known
	p.mu.Unlock()
	for until := time.Now().Add(noteWait); best.Seq != last; {
		e, err := p.notedEnd(ctx)
		if err != nil {
			return end{}, err
		}
		if e.Seq > best.Seq && e.Seq <= last {
			best = e
		}
		if best.Seq == last || time.Now().After(until) {
			break
		}
		if !retry.Sleep(ctx, noteEvery/5) {
			return end{}, wrap(ctx.Err(), "read where %v ended", p)
		}
	}
	return best, nil
}

// emptied returns where a log goes on that holds no message any more, its last one having had the
// sequence last. Offsets that may have been given are never given again: where nobody has noted how
// many rows the last messages held, as many are passed over as can have been.
func (p *partition) emptied(ctx context.Context, last uint64) (int64, error) {
	e, err := p.lastEnd(ctx, last)
	if err != nil || e.Seq == last {
		return e.Next, err
	}
	next := e.Next + int64(last-e.Seq)*mostRows
	p.t.s.cfg.Logger.Warn("a partition was emptied by somebody else, and nobody knows how many rows its last messages held; it goes on behind all that they can have held",
		"partition", p.String(), "messages", last-e.Seq, "next", next)
	return next, nil
}

// begin counts a goroutine that Close waits for; false: the stream is closed.
func (s *Stream) begin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.writers.Add(1)
	return true
}

// dropped is the error for rows that were to be read and are gone, with the way on for a job.
func (p *partition) dropped(from, first int64) error {
	return source.Dropped(p.t.name, p.p, from, first)
}
