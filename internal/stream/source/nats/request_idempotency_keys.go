package nats

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file looks up keys whose prefix begins with source.RequestPrefix. Every request has its own prefix, so one
// subject and one bucket entry per prefix would grow without bound. These messages share a fixed number of subjects
// instead. Each process keeps an in-memory index of a partition's recent keys.

const (
	requestSlots = 256
	// requestToken begins the last token of the subjects that Arrow messages with a request's key share, and
	// compactRequestToken is the last token for compact ones. No other token contains an '='.
	requestToken        = "request="
	compactRequestToken = "="
	// requestWindow is the number of later messages in a partition after which a request's key is forgotten.
	requestWindow = 100_000
	// maxTopicRequestKeys limits the keys in the indexes of a topic, because a message may have many. An index may always
	// hold requestWindow keys.
	maxTopicRequestKeys = 1_000_000
	// requestWindowBytes limits how much of a partition a process reads to rebuild its index. The amount is estimated
	// from the mean message size.
	requestWindowBytes = 1 << 30
	// maxSingleReads is the number of messages that are read one by one before a consumer reads the rest.
	maxSingleReads = 256
)

// requestSubjectToken returns the subject token for an Arrow message with a request's prefix. It has 11 characters, like the
// tokens of other prefixes.
func requestSubjectToken(prefix string) string {
	return fmt.Sprintf("%s%03d", requestToken, xxh3.HashString(prefix)%requestSlots)
}

// isRequestSubject reports whether the messages of a subject have the keys of requests.
func isRequestSubject(subject string) bool {
	return strings.Contains(subject[strings.LastIndexByte(subject, '.'):], "=")
}

// requestKeyIndex holds the keys of a partition's recent requests.
type requestKeyIndex struct {
	next    uint64           // first sequence that is not yet indexed; 0 if the index has not been loaded
	keys    []requestKey     // in log order
	dropped int64            // number of keys that have been removed from the start of keys
	newest  map[uint64]int64 // position of each prefix's last key, by hash; keys[0] has the position dropped
}

// requestKey is the key of one append, with the hash of its prefix.
type requestKey struct {
	hash uint64
	lastKeyedAppend
}

// add indexes the appends of the message with sequence seq. All earlier messages with request keys must be indexed. It
// forgets the keys that lie more than requestWindow messages back, or exceed the limit.
func (x *requestKeyIndex) add(seq uint64, appends iter.Seq[storedAppend], limit int) {
	if seq < x.next {
		return // another goroutine has already indexed this message
	}
	x.next = seq + 1
	for a := range appends {
		if !source.IsRequestPrefix(a.key.Prefix) {
			continue
		}
		if x.newest == nil {
			x.newest = map[uint64]int64{}
		}
		hash := source.RequestPrefixHash(a.key.Prefix)
		x.newest[hash] = x.dropped + int64(len(x.keys))
		x.keys = append(x.keys, requestKey{hash, lastKeyedAppend{number: a.key.Number, rows: a.rows, seq: seq}})
	}
	for len(x.keys) > limit || (len(x.keys) > 0 && x.keys[0].seq+requestWindow < seq) {
		if hash := x.keys[0].hash; x.newest[hash] == x.dropped {
			delete(x.newest, hash)
		}
		x.keys = x.keys[1:]
		x.dropped++
	}
}

// find returns the last key of a prefix.
func (x *requestKeyIndex) find(prefix string) lastKeyedAppend {
	if at, ok := x.newest[source.RequestPrefixHash(prefix)]; ok {
		return x.keys[at-x.dropped].lastKeyedAppend
	}
	return lastKeyedAppend{number: -1}
}

// requestKeyIndex returns the partition's index, whose fields p.mu guards, and the first sequence that it lacks. After a
// reconnect, the partition starts with a new index.
func (p *partition) requestKeyIndex() (x *requestKeyIndex, next uint64) {
	p.dropStaleCache()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requests, p.requests.next
}

func (p *partition) resetRequestKeyIndex() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests = &requestKeyIndex{}
}

// indexedRequestKey returns the last key of a request's prefix among the messages that are indexed.
func (p *partition) indexedRequestKey(prefix string) lastKeyedAppend {
	x, _ := p.requestKeyIndex()
	p.mu.Lock()
	defer p.mu.Unlock()
	return x.find(prefix)
}

// indexMessage adds a message to x.
func (p *partition) indexMessage(x *requestKeyIndex, m storedMessage) {
	limit := max(requestWindow, maxTopicRequestKeys/max(1, len(p.t.partitions())))
	p.mu.Lock()
	defer p.mu.Unlock()
	x.add(m.seq, m.appends(), limit)
}

// skipIndexTo records that the messages before the sequence next have no keys that x needs.
func (p *partition) skipIndexTo(x *requestKeyIndex, next uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x.next = max(x.next, next)
}

// readLastRequestAppendKey returns the last key of a request's prefix among the recent messages.
func (p *partition) readLastRequestAppendKey(ctx context.Context, prefix string) (lastKeyedAppend, error) {
	if err := p.updateRequestKeyIndex(ctx); err != nil {
		return lastKeyedAppend{}, err
	}
	return p.indexedRequestKey(prefix), nil
}

// updateRequestKeyIndex indexes all messages that were stored before the call.
func (p *partition) updateRequestKeyIndex(ctx context.Context) error {
	err := p.indexReads.do(ctx, func(ctx context.Context) error {
		for reads := 0; ; reads++ {
			x, next := p.requestKeyIndex()
			if next == 0 || reads == maxSingleReads {
				if err := p.t.s.retryUntilDone(ctx, func(context.Context) error { return p.loadRequestKeys(ctx, x) }); err != nil {
					return err
				}
				continue
			}
			m, err := p.firstMessageFromSeq(ctx, next)
			switch {
			case errors.Is(err, errNone):
				if now, _ := p.requestKeyIndex(); now == x { // otherwise the client has reconnected, and the log may differ
					return nil
				}
			case errors.Is(err, tidemill.ErrCorrupt): // the message's rows are lost, so a repeated request may append them again
				p.skipIndexTo(x, m.seq+1)
			case err != nil:
				return err
			default:
				p.indexMessage(x, m)
			}
		}
	})
	return wrapError(err, "read the keys of requests in %v", p)
}

// loadRequestKeys indexes the recent messages that x lacks. It reads only the subjects of requests.
func (p *partition) loadRequestKeys(ctx context.Context, x *requestKeyIndex) error {
	st, err := p.fetchStreamState(ctx, jetstream.WithSubjectFilter(p.subjectWildcard()))
	if err != nil {
		return err
	}
	meanBytes := st.Bytes/max(1, st.Msgs) + 1
	p.skipIndexTo(x, st.LastSeq+1-min(st.LastSeq, requestWindow, requestWindowBytes/meanBytes))
	subjects := slices.DeleteFunc(slices.Collect(maps.Keys(st.Subjects)), func(s string) bool { return !isRequestSubject(s) })
	// A consumer may run on a replica that lags. The leader tells up to which sequence it has to deliver.
	last := uint64(0)
	for _, subject := range subjects {
		m, err := p.lastMessage(ctx, subject[strings.LastIndexByte(subject, '.')+1:])
		switch {
		case errors.Is(err, errNone): // the message is damaged or was just purged, so the caller has to read one by one
			return nil
		case err != nil && !errors.Is(err, tidemill.ErrCorrupt):
			return err
		}
		last = max(last, m.seq)
	}
	if complete, err := p.consumeRequestKeys(ctx, x, subjects, min(last, st.LastSeq), meanBytes); err != nil || !complete {
		return err
	}
	p.skipIndexTo(x, st.LastSeq+1)
	return nil
}

// consumeRequestKeys indexes the messages of the given subjects up to the sequence last. complete is false if the server did not
// deliver them all. It must not index later messages, because those of a new subject may lie between them.
func (p *partition) consumeRequestKeys(ctx context.Context, x *requestKeyIndex, subjects []string, last, meanBytes uint64) (complete bool, err error) {
	_, next := p.requestKeyIndex()
	if next > last {
		return true, nil
	}
	cctx, cancel := context.WithTimeout(ctx, p.t.s.cfg.AttemptTimeout)
	defer cancel()
	consumer, err := p.st.CreateConsumer(cctx, jetstream.ConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: max(1, next), FilterSubjects: subjects,
		AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true, Replicas: 1, InactiveThreshold: idleConsumer,
	})
	if err != nil {
		p.t.s.cfg.Logger.Debug("the keys of requests are read one by one", "partition", p.String(), "err", err)
		return false, ctx.Err()
	}
	defer p.deleteConsumer(ctx, consumer.CachedInfo().Name)
	size := int(max(1, min(pullBatch, uint64(p.t.s.cfg.PrefetchBytes)/meanBytes)))
	for delivered := uint64(0); next <= last; {
		batch, err := consumer.FetchNoWait(size)
		if err != nil {
			return false, err
		}
		before := delivered
		for msg := range batch.Messages() {
			meta, err := msg.Metadata()
			if delivered++; err != nil || meta.Sequence.Consumer != delivered { // a message was lost on the way
				return false, err
			}
			if m, err := p.parseMessage(&jetstream.RawStreamMsg{Sequence: meta.Sequence.Stream, Data: msg.Data()}); err == nil && m.seq <= last {
				p.indexMessage(x, m)
			}
			next = meta.Sequence.Stream + 1
		}
		if delivered == before || ctx.Err() != nil {
			return false, ctx.Err()
		}
	}
	return true, nil
}
