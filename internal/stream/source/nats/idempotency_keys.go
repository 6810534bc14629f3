package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// lastKeyedAppend describes the last append under a key prefix.
type lastKeyedAppend struct {
	number int64 // number of the key; -1 if the prefix has no key
	rows   tidemill.Range
	seq    uint64 // sequence of the append's message; 0 if the message was purged
}

// purgedAppendKey is the bucket entry that preserves a prefix's last key after its message is purged.
type purgedAppendKey struct {
	Prefix string         `json:"prefix"`
	Number int64          `json:"number"`
	Rows   tidemill.Range `json:"rows"`
}

// maxKeys limits the number of prefixes whose last key is cached between appends. A cache miss only costs a request.
const maxKeys = 1024

// cacheLastAppendKey caches the last key of a prefix. The caller holds the partition's append lock, p.turn.
func (p *partition) cacheLastAppendKey(prefix string, k lastKeyedAppend) {
	if p.keys == nil || len(p.keys) >= maxKeys {
		p.keys = make(map[string]lastKeyedAppend)
	}
	p.keys[prefix] = k
}

// ownLog describes the first messages of a log, as long as this process has written all of them. The zero value describes none.
type ownLog struct {
	last     uint64          // the sequence of the last of these messages
	prefixes map[uint64]bool // a hash of each of their key prefixes
}

// add records a message that this process has appended.
func (l *ownLog) add(m storedMessage) {
	if m.seq != l.last+1 {
		return
	}
	l.last = m.seq
	if key := m.Appends[0].Key; key.Number >= 0 && !source.IsRequestPrefix(key.Prefix) {
		if l.prefixes == nil {
			l.prefixes = map[uint64]bool{}
		}
		l.prefixes[xxh3.HashString(key.Prefix)] = true
	}
}

// lacks reports whether a log that ends at sequence end is known to have no key with the prefix.
func (l *ownLog) lacks(prefix string, end uint64) bool {
	return end > 0 && end == l.last && !l.prefixes[xxh3.HashString(prefix)]
}

// lastAppendKey returns the last append key with a prefix, as of the cached end of the log. The caller holds the partition's
// append lock, p.turn.
func (p *partition) lastAppendKey(ctx context.Context, prefix string) (lastKeyedAppend, error) {
	if source.IsRequestPrefix(prefix) {
		if err := p.indexRequestKeysUpTo(ctx, p.tail.seq); err != nil {
			return lastKeyedAppend{}, err
		}
		return p.indexedRequestKey(prefix), nil
	}
	if k, ok := p.keys[prefix]; ok {
		return k, nil
	}
	if p.own.lacks(prefix, p.tail.seq) { // this saves three requests for each file of a new topic
		return lastKeyedAppend{number: -1}, nil
	}
	k, err := p.readLastAppendKey(ctx, prefix)
	if err != nil {
		return k, err
	}
	p.cacheLastAppendKey(prefix, k)
	return k, nil
}

// readLastAppendKey reads a prefix's last key from the log, or from the bucket if all its messages were purged.
func (p *partition) readLastAppendKey(ctx context.Context, prefix string) (lastKeyedAppend, error) {
	if source.IsRequestPrefix(prefix) {
		return p.readLastRequestAppendKey(ctx, prefix)
	}
	token := subjectTokenForKeyPrefix(prefix)
	m, err := p.lastMessage(ctx, token)
	if errors.Is(err, errNone) {
		subj := partitionSubject(p.t.name, p.t.identity, p.p, token)
		switch st, err := p.fetchStreamState(ctx, jetstream.WithSubjectFilter(subj)); {
		case err != nil:
			return lastKeyedAppend{}, err
		case st.Subjects[subj] == 0:
			return p.lastAppendKeyEvenIfPurged(ctx, prefix, token, lastKeyedAppend{number: -1})
		}
		// The subject has a message that the first read did not find. It is either new or damaged, so read again.
		// Treating a damaged message as absent would append its rows twice.
		if m, err = p.lastMessage(ctx, token); errors.Is(err, errNone) {
			return lastKeyedAppend{}, fmt.Errorf("%v: the last message with a key under %q is damaged on the server's disk: %w", p, prefix, tidemill.ErrCorrupt)
		}
	}
	if err != nil {
		return lastKeyedAppend{}, err
	}
	got, number, err := source.SplitAppendKey(m.Key)
	if err != nil || got != prefix {
		return lastKeyedAppend{}, fmt.Errorf("%v sequence %d has key %q where one under %q was expected: %w", p, m.seq, m.Key, prefix, tidemill.ErrCorrupt)
	}
	return p.lastAppendKeyEvenIfPurged(ctx, prefix, token, lastKeyedAppend{number: number, rows: tidemill.Range{First: m.First, Next: m.Next()}, seq: m.seq})
}

// lastAppendKeyEvenIfPurged returns the last append key with a prefix. That is the argument held, which was found in the log, unless the
// key-value bucket has a later key whose message was purged or deleted manually.
//
// The bucket's key is ignored if the log cannot have lost that message. A producer of an earlier release may have
// written the key to a stream that was restored from a backup. Trusting it would skip its rows as duplicates.
func (p *partition) lastAppendKeyEvenIfPurged(ctx context.Context, prefix, token string, held lastKeyedAppend) (lastKeyedAppend, error) {
	gone, err := p.readPurgedAppendKey(ctx, prefix, token)
	if err != nil || gone.number <= held.number {
		return held, err
	}
	st, err := p.fetchStreamState(ctx)
	if err != nil {
		return lastKeyedAppend{}, err
	}
	switch {
	case st.LastSeq == 0: // the log never had a message
		return held, nil
	case st.Msgs == 0 || st.Msgs <= st.LastSeq-st.FirstSeq: // the log was emptied, or a message was deleted from it
		return gone, nil
	}
	b, err := p.bounds(ctx)
	if err != nil || gone.rows.Next > b.firstOffset {
		return held, err
	}
	return gone, nil
}

func (p *partition) readPurgedAppendKey(ctx context.Context, prefix, token string) (lastKeyedAppend, error) {
	value, _, err := p.t.s.bucketValue(ctx, lastAppendBucketKey(p.t.name, p.t.identity, p.p, token))
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return lastKeyedAppend{number: -1}, nil
	}
	if err != nil {
		return lastKeyedAppend{}, wrapError(err, "read the last key under %q of %v", prefix, p)
	}
	var k purgedAppendKey
	if err := json.Unmarshal(value, &k); err != nil || k.Prefix != prefix {
		return lastKeyedAppend{}, fmt.Errorf("the stored last key of prefix %q in %v cannot be read: %w", prefix, p, tidemill.ErrCorrupt)
	}
	return lastKeyedAppend{number: k.Number, rows: k.Rows}, nil
}

// saveKeyBeforePurge saves the key of m in the bucket before m is purged.
func (p *partition) saveKeyBeforePurge(ctx context.Context, m storedMessage) error {
	prefix, number, err := source.SplitAppendKey(m.Key)
	if err != nil {
		return fmt.Errorf("%v sequence %d: %w: %w", p, m.seq, tidemill.ErrCorrupt, err)
	}
	kv, err := p.t.s.ensureBucket(ctx)
	if err != nil {
		return err
	}
	b, err := json.Marshal(purgedAppendKey{prefix, number, tidemill.Range{First: m.First, Next: m.Next()}})
	if err != nil {
		return fmt.Errorf("encode key %q: %w", m.Key, err)
	}
	err = p.t.s.retryBriefly(ctx, func(ctx context.Context) error {
		_, err := kv.Put(ctx, lastAppendBucketKey(p.t.name, p.t.identity, p.p, subjectTokenForKeyPrefix(prefix)), b)
		return err
	})
	return wrapError(err, "save key %q of %v", m.Key, p)
}

// offsetsForAppendKey returns the offsets of the earlier append with this key. The key's number must not exceed that of last, the
// prefix's last key.
func (p *partition) offsetsForAppendKey(ctx context.Context, last lastKeyedAppend, key source.Key) (tidemill.Range, error) {
	if key.Number == last.number {
		return last.rows, nil
	}
	if source.IsRequestPrefix(key.Prefix) { // the keys of different requests share a subject, so the binary search below does not apply
		return tidemill.Range{}, key.OutOfOrderError(p.t.name, p.p, last.number)
	}
	// Key numbers increase with sequences, so binary-search the prefix's messages for the first number at or above the
	// wanted one.
	token := subjectTokenForKeyPrefix(key.Prefix)
	var first storedMessage
	for lo, hi := uint64(1), last.seq; lo <= hi; {
		mid := lo + (hi-lo)/2
		m, err := p.firstMessageOnSubject(ctx, mid, token)
		if errors.Is(err, errNone) {
			hi = mid - 1
			continue
		}
		if err != nil {
			return tidemill.Range{}, err
		}
		_, n, err := source.SplitAppendKey(m.Key)
		if err != nil {
			return tidemill.Range{}, err
		}
		switch {
		case n == key.Number:
			return tidemill.Range{First: m.First, Next: m.Next()}, nil
		case n > key.Number:
			first, hi = m, mid-1
		default:
			lo = m.seq + 1
		}
	}
	b, err := p.bounds(ctx)
	if err != nil {
		return tidemill.Range{}, err
	}
	if b.firstOffset > 0 && (first.seq == 0 || p.isOldestOnSubject(ctx, first, token)) {
		return tidemill.Range{}, fmt.Errorf("%v: key %q was appended before %q, and the older rows have been dropped: %w",
			p, key.StoredString(), source.FormatAppendKey(key.Prefix, last.number), tidemill.ErrExists)
	}
	return tidemill.Range{}, key.OutOfOrderError(p.t.name, p.p, last.number)
}

// isOldestOnSubject reports whether m is the oldest stored message with this subject token.
func (p *partition) isOldestOnSubject(ctx context.Context, m storedMessage, token string) bool {
	f, err := p.firstMessageOnSubject(ctx, 1, token)
	return err == nil && f.seq == m.seq
}
