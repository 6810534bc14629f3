package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # Offsets survive a purge
//
// The next offset follows from a partition's last message. On an external server, a purge or an age limit can remove that message. If
// offsets then restarted at 0, jobs would skip new rows and producers would append their input again.
//
// A stream may be replaced by its backup while a producer runs on. A note from the lost stream would then make the next run skip rows that
// are not there. So a producer forgets its notes when it reconnects.
//
// Rejected:
//   - A marker message after each purge. Tidemill does not see the purge.
//   - Writing the note before each append. It would double the latency of every append for a rare event.
//
// Limits. A crash and a purge at the same moment leave a gap in the offsets, which a warning reports.

// LogEnd records the end of a log: after the message with sequence Seq, the next row gets the offset Next. Normally the
// last message provides this information. An age limit or an operator may delete that message, but offsets must still
// continue from it. The bucket therefore stores each partition's end, slightly behind the log.
type LogEnd struct {
	Seq  uint64 `json:"seq"`
	Next int64  `json:"next"`
}

const (
	// noteEvery is the interval at which a partition's end is written to the bucket while rows are being appended.
	noteEvery = 250 * time.Millisecond
	// noteWait is how long to wait for the end of an emptied log to appear in the bucket. Its producer may be about to
	// write it.
	noteWait = 3 * noteEvery
	// maxMessageRows is an upper bound on the rows in one message, because a row takes at least one bit.
	maxMessageRows = 8 * MaxAppendBytes
)

// unsavedLogEndAndAppendKeys holds the end and the last keys of a partition that have yet to be written to the bucket.
type unsavedLogEndAndAppendKeys struct {
	end     LogEnd
	keys    map[string]lastKeyedAppend // last keys, by key prefix
	writing bool                       // whether a goroutine is writing to the bucket
}

// recordLogEnd records an end of the log: a message's sequence, and the offset after its last row.
func (p *partition) recordLogEnd(seq uint64, next int64) {
	p.raiseKnownEndOffset(next)
	p.mu.Lock()
	if seq > p.known.Seq {
		p.known = LogEnd{seq, next}
	}
	p.mu.Unlock()
}

// scheduleLogEndSave announces the log's end, and schedules a background write of it and a prefix's last key to the bucket. link is the
// connection on which the append was acknowledged.
func (p *partition) scheduleLogEndSave(link uint64, at LogEnd, prefix string, k lastKeyedAppend) {
	p.announceLogEnd(link, at)
	p.mu.Lock()
	defer p.mu.Unlock()
	if link != p.cacheLink || at.Seq <= p.pending.end.Seq {
		return
	}
	p.pending.end = at
	if k.number >= 0 {
		if p.pending.keys == nil {
			p.pending.keys = map[string]lastKeyedAppend{}
		}
		p.pending.keys[prefix] = k
	}
	if !p.pending.writing && p.t.s.trackBackgroundWriter() {
		p.pending.writing = true
		go p.flushLogEndAndAppendKeys()
	}
}

// flushLogEndAndAppendKeys writes the pending end and keys to the bucket until there are no more changes.
func (p *partition) flushLogEndAndAppendKeys() {
	s := p.t.s
	defer s.writers.Done()
	for written := (LogEnd{}); ; {
		p.mu.Lock()
		link, at, keys := p.cacheLink, p.pending.end, p.pending.keys
		p.pending.keys = nil
		if at == written || at == (LogEnd{}) {
			p.pending.writing = false
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()
		// This write runs in the background, so it does not delay appends.
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		err := p.storeLogEndAndAppendKeys(ctx, link, at, keys)
		cancel()
		if err != nil {
			s.cfg.Logger.Debug("could not record the end offset of a partition", "partition", p.String(), "err", err)
		}
		written = at
		select {
		case <-s.closing:
		case <-time.After(noteEvery):
		}
	}
}

func (p *partition) storeLogEndAndAppendKeys(ctx context.Context, link uint64, at LogEnd, keys map[string]lastKeyedAppend) error {
	for prefix, k := range keys {
		err := putInBucketIfNewer(ctx, p.t.s, link, lastAppendBucketKey(p.t.name, p.t.identity, p.p, subjectTokenForKeyPrefix(prefix)), purgedAppendKey{prefix, k.number, k.rows},
			func(old purgedAppendKey) bool { return old.Number >= k.number })
		if err != nil {
			return err
		}
	}
	return putInBucketIfNewer(ctx, p.t.s, link, logEndKey(p.t.name, p.t.identity, p.p), at, func(old LogEnd) bool { return old.Seq >= at.Seq })
}

// putInBucketIfNewer writes v under key in the key-value bucket, unless the stored value is at least as new, which the callback
// decides. It fails if the client has reconnected, that is, if link is no longer the number of the current connection.
func putInBucketIfNewer[T any](ctx context.Context, s *Stream, link uint64, key string, v T, enough func(old T) bool) error {
	kv, err := s.ensureBucket(ctx)
	if err != nil {
		return err
	}
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode %s: %w", key, err)
	}
	for ctx.Err() == nil && s.nc.IsConnected() {
		data, rev, err := s.bucketValue(ctx, key)
		switch {
		case s.connectionGeneration() != link:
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

// storedLogEnd returns the partition's end as stored in the bucket, or the zero end if there is none.
func (p *partition) storedLogEnd(ctx context.Context) (e LogEnd, err error) {
	data, _, err := p.t.s.bucketValue(ctx, logEndKey(p.t.name, p.t.identity, p.p))
	switch {
	case errors.Is(err, jetstream.ErrKeyNotFound):
		return LogEnd{}, nil
	case err != nil:
		return LogEnd{}, wrapError(err, "read the end offset of %v", p)
	case json.Unmarshal(data, &e) != nil:
		return LogEnd{}, nil
	}
	return e, nil
}

// newestKnownLogEnd returns the newest known end of the log, from the cache or the bucket, up to the given sequence.
// It waits briefly for the end at exactly that sequence, which its producer may be about to store. If this process has appended a later
// message meanwhile, it returns that end.
func (p *partition) newestKnownLogEnd(ctx context.Context, last uint64) (LogEnd, error) {
	p.mu.Lock()
	best := p.known
	p.mu.Unlock()
	for until := time.Now().Add(noteWait); best.Seq < last; {
		e, err := p.storedLogEnd(ctx)
		if err != nil {
			return LogEnd{}, err
		}
		if e.Seq > best.Seq && e.Seq <= last {
			best = e
		}
		if best.Seq == last || time.Now().After(until) {
			break
		}
		if !retry.Sleep(ctx, noteEvery/10) {
			return LogEnd{}, wrapError(ctx.Err(), "read the end offset of %v", p)
		}
	}
	return best, nil
}

// endOfEmptiedLog returns the end of a log whose messages were all deleted; last is the sequence of its final
// message. Offsets are never reused. If the row counts of the last messages were not recorded, it skips the largest
// number of rows that they could have held.
func (p *partition) endOfEmptiedLog(ctx context.Context, last uint64) (logEndPosition, error) {
	e, err := p.newestKnownLogEnd(ctx, last)
	if err != nil || e.Seq >= last {
		return logEndPosition{seq: e.Seq, next: e.Next}, err
	}
	next := e.Next + int64(last-e.Seq)*maxMessageRows
	p.t.s.cfg.Logger.Warn("a partition was emptied outside Tidemill, and its last offset is unknown; skipping ahead so that no offset is reused",
		"partition", p.String(), "messages", last-e.Seq, "next", next)
	return logEndPosition{seq: last, next: next}, nil
}

// trackBackgroundWriter registers a goroutine that Close waits for. It returns false if the stream is closed.
func (s *Stream) trackBackgroundWriter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.writers.Add(1)
	return true
}

// droppedRowsError returns the error for rows that were deleted before they were read.
func (p *partition) droppedRowsError(from, first int64) error {
	return source.DeletedByRetentionError(p.t.name, p.p, from, first)
}
