package nats

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file looks up keys whose prefix begins with source.RequestPrefix. Every request has its own prefix, so one
// subject and one bucket entry per prefix would grow without bound. These messages share a fixed number of subjects
// (requestSlots) instead. Each process keeps an in-memory index of a subject's recent messages, and brings it up to
// date before each lookup.

const (
	requestSlots = 256
	// requestToken begins the last token of the subjects that request keys share. No other token contains an '='.
	requestToken = "request="
	// requestWindow is the number of later messages in a partition after which a request's key is forgotten.
	requestWindow = 100_000
	// requestWindowBytes limits how much of a partition a process reads to rebuild its index. The amount is estimated
	// from the mean message size.
	requestWindowBytes = 1 << 30
)

// requestKeyIndex indexes the recent messages of one subject.
type requestKeyIndex struct {
	next uint64             // first sequence that is not yet indexed; 0 if the slot has not been used
	keys []requestAppendKey // keys of the recent messages, in log order
}

// requestAppendKey is the key of one message, with the hash of its prefix.
type requestAppendKey struct {
	hash uint64
	lastKeyedAppend
}

func isRequestKeyPrefix(prefix string) bool { return strings.HasPrefix(prefix, source.RequestPrefix) }

// requestSubjectToken returns the subject token for a request's prefix. It has 11 characters, like the tokens of other prefixes.
func requestSubjectToken(prefix string) string {
	return fmt.Sprintf("%s%03d", requestToken, xxh3.HashString(prefix)%requestSlots)
}

// add indexes the next message of the slot, and forgets those that lie more than requestWindow messages before it.
func (s *requestKeyIndex) add(prefix string, k lastKeyedAppend) {
	if k.seq < s.next {
		return // another goroutine has already indexed this message
	}
	for len(s.keys) > 0 && s.keys[0].seq+requestWindow < k.seq {
		s.keys = s.keys[1:]
	}
	s.keys, s.next = append(s.keys, requestAppendKey{xxh3.HashString(prefix), k}), k.seq+1
}

// find returns the last key of a prefix.
func (s *requestKeyIndex) find(prefix string) lastKeyedAppend {
	hash := xxh3.HashString(prefix)
	for _, k := range slices.Backward(s.keys) {
		if k.hash == hash {
			return k.lastKeyedAppend
		}
	}
	return lastKeyedAppend{number: -1}
}

// requestKeyIndexFor returns the index for a token. p.mu guards its fields. After a reconnect, the partition starts with new slots.
func (p *partition) requestKeyIndexFor(token string) *requestKeyIndex {
	p.dropStaleCache()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.requests == nil {
		p.requests = map[string]*requestKeyIndex{}
	}
	if p.requests[token] == nil {
		p.requests[token] = &requestKeyIndex{}
	}
	return p.requests[token]
}

// indexJustAppendedKey indexes a message that this process has just appended on the connection with the number link. The append has
// already indexed the subject up to the previous message, so no message is skipped.
func (p *partition) indexJustAppendedKey(link uint64, prefix string, k lastKeyedAppend) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.requests[requestSubjectToken(prefix)]; s != nil && link == p.cacheLink {
		s.add(prefix, k)
	}
}

// readLastRequestAppendKey returns the last key of a request's prefix among the recent messages.
func (p *partition) readLastRequestAppendKey(ctx context.Context, prefix string) (lastKeyedAppend, error) {
	token := requestSubjectToken(prefix)
	for {
		s := p.requestKeyIndexFor(token)
		if err := p.updateRequestKeyIndex(ctx, token, s); err != nil {
			return lastKeyedAppend{}, err
		}
		if p.requestKeyIndexFor(token) == s { // if the slot was replaced, the client has reconnected and the log may differ, so the loop reads again
			p.mu.Lock()
			defer p.mu.Unlock()
			return s.find(prefix), nil
		}
	}
}

// updateRequestKeyIndex adds to s the messages with this subject token that it has not yet indexed.
func (p *partition) updateRequestKeyIndex(ctx context.Context, token string, s *requestKeyIndex) error {
	p.mu.Lock()
	next := s.next
	p.mu.Unlock()
	if next == 0 {
		st, err := p.fetchStreamState(ctx)
		if err != nil {
			return err
		}
		meanBytes := st.Bytes/max(1, st.Msgs) + 1
		next = st.LastSeq + 1 - min(st.LastSeq, requestWindow, requestWindowBytes/meanBytes)
	}
	for {
		p.mu.Lock()
		s.next = max(s.next, next)
		next = s.next
		p.mu.Unlock()
		m, err := p.firstMessageOnSubject(ctx, next, token)
		switch {
		case errors.Is(err, errNone):
			return nil
		case errors.Is(err, tidemill.ErrCorrupt): // the message's rows are lost, so a repeated request may append them again
		case err != nil:
			return err
		default:
			if prefix, number, err := source.SplitAppendKey(m.Key); err == nil {
				p.mu.Lock()
				s.add(prefix, lastKeyedAppend{number: number, rows: tidemill.Range{First: m.First, Next: m.Next()}, seq: m.seq})
				p.mu.Unlock()
			}
		}
		next = m.seq + 1
	}
}
