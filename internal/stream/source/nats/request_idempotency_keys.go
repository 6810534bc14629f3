package nats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file looks up keys whose prefix begins with source.RequestPrefix. Every request has its own prefix, so one
// subject and one bucket entry per prefix would grow without bound. These messages share a fixed number of subjects
// instead. Each process keeps an in-memory index of a partition's recent keys. It is built from the log, and from the keys
// that purges have saved (see purged_request_keys.go).
//
// # Keys of requests
//
// Every HTTP request has an idempotency key of its own, and a topic may get millions of them a day. Their messages share at most 257
// subjects per partition. Each process indexes the recent keys in memory. A key is stored in the message of its rows, so a crash cannot
// separate them.
//
// Rejected:
//   - A subject and a note for each key, as for files. The server's memory and the bucket would grow without bound, and each purge lists
//     all subjects.
//   - Keeping the messages of recent requests. A few large requests could then fill the disk.
//   - The server's duplicate window. It goes by time, so a long outage would empty it. It also cannot tell a repeated request from a
//     different one under the same key.
//
// Limits. The index covers 100,000 messages per partition, and a key takes about 70 bytes. If messages have many keys, a topic's indexes
// hold at most a million, or 100,000 for each partition if that is more. After a restart an index is rebuilt from about the last 1 GiB at
// most.
//
// The bucket holds the newest 100,000 purged keys of a partition, at about 20 bytes each. It holds fewer once it takes an eighth of the
// store and over 1 MiB, or half of its own limit. If the server has no space at all, the keys are saved just after the purge, and a crash
// in between loses them.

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
	// maxSingleReads is the largest number of messages that are requested by their sequences. A consumer reads more.
	maxSingleReads = 2 * maxLoads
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
	// read is the first sequence that has not been read from the log; 0 if the index has not been loaded. next is the first
	// sequence whose keys may be missing. It is lower than read if messages were not found, because they may have been purged.
	read, next uint64
	keys       []requestKey     // in log order
	dropped    int64            // number of keys that have been removed from the start of keys
	newest     map[uint64]int64 // position of each prefix's last key, by hash; keys[0] has the position dropped
}

// requestKey is the key of one append, with the hash of its prefix.
type requestKey struct {
	hash uint64
	lastKeyedAppend
}

// add indexes the appends of the message with sequence seq. All earlier stored messages with request keys must be indexed.
func (x *requestKeyIndex) add(seq uint64, appends iter.Seq[storedAppend], limit int) {
	if seq < x.read {
		return // another goroutine has already indexed this message
	}
	if seq == x.next {
		x.next++
	}
	x.read = seq + 1
	for a := range appends {
		if source.IsRequestPrefix(a.key.Prefix) {
			x.push(requestKey{source.RequestPrefixHash(a.key.Prefix), lastKeyedAppend{number: a.key.Number, rows: a.rows, seq: seq}})
		}
	}
	x.forgetOldKeys(limit)
}

// insert adds keys that may be older than indexed ones, or indexed already.
func (x *requestKeyIndex) insert(keys []requestKey, limit int) {
	keys = slices.Concat(keys, x.keys)
	slices.SortFunc(keys, func(a, b requestKey) int { return cmp.Compare(a.rows.First, b.rows.First) })
	x.keys, x.newest = nil, nil
	for _, k := range slices.Compact(keys) {
		x.push(k)
	}
	x.forgetOldKeys(limit)
}

func (x *requestKeyIndex) push(k requestKey) {
	if x.newest == nil {
		x.newest = map[uint64]int64{}
	}
	x.newest[k.hash] = x.dropped + int64(len(x.keys))
	x.keys = append(x.keys, k)
}

// forgetOldKeys removes the keys that lie more than requestWindow messages back, or exceed the limit.
func (x *requestKeyIndex) forgetOldKeys(limit int) {
	for len(x.keys) > limit || (len(x.keys) > 0 && x.keys[0].seq+requestWindow+1 < x.read) {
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

// maxIndexedKeys returns the number of keys that the partition's index may hold.
func (p *partition) maxIndexedKeys() int {
	return max(requestWindow, maxTopicRequestKeys/max(1, len(p.t.partitions())))
}

// indexMessage adds a message to x.
func (p *partition) indexMessage(x *requestKeyIndex, m storedMessage) {
	limit := p.maxIndexedKeys()
	p.mu.Lock()
	defer p.mu.Unlock()
	x.add(m.seq, m.appends(), limit)
}

// skipIndexTo records that the log has no further keys that x needs before the sequence read. It returns x.read and x.next.
func (p *partition) skipIndexTo(x *requestKeyIndex, read uint64) (uint64, uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x.read = max(x.read, read)
	return x.read, x.next
}

// firstUnread returns the first sequence that has not been read into x.
func (p *partition) firstUnread(x *requestKeyIndex) uint64 {
	read, _ := p.skipIndexTo(x, 0)
	return read
}

// readLastRequestAppendKey returns the last key of a request's prefix among the recent messages.
func (p *partition) readLastRequestAppendKey(ctx context.Context, prefix string) (lastKeyedAppend, error) {
	if err := p.updateRequestKeyIndex(ctx); err != nil {
		return lastKeyedAppend{}, err
	}
	return p.indexedRequestKey(prefix), nil
}

// updateRequestKeyIndex indexes all messages that were stored before the call. It does not follow the log beyond them, because
// another process may append faster than this one reads.
func (p *partition) updateRequestKeyIndex(ctx context.Context) error {
	err := p.indexReads.do(ctx, func(ctx context.Context) error {
		for {
			x, next := p.requestKeyIndex()
			if err := p.indexNewMessages(ctx, x, next); err != nil {
				return err
			}
			if now, _ := p.requestKeyIndex(); now == x { // otherwise the client has reconnected, and the log may differ
				return nil
			}
		}
	})
	return wrapError(err, "read the keys of requests in %v", p)
}

// indexNewMessages indexes the messages from the sequence next to the end of the log. If there are none, it makes one request.
func (p *partition) indexNewMessages(ctx context.Context, x *requestKeyIndex, next uint64) error {
	if next > 0 && next == p.firstUnread(x) {
		if found, err := p.indexMessages(ctx, x, next, next); !found || err != nil {
			return err
		}
	}
	st, err := p.fetchStreamState(ctx)
	if err != nil {
		return err
	}
	return p.completeIndex(ctx, x, st.LastSeq)
}

// indexRequestKeysUpTo indexes the messages up to the sequence last.
func (p *partition) indexRequestKeysUpTo(ctx context.Context, last uint64) error {
	for {
		if _, next := p.requestKeyIndex(); next > last {
			return nil
		}
		err := p.indexReads.alone(ctx, func(ctx context.Context) error {
			x, _ := p.requestKeyIndex()
			return p.completeIndex(ctx, x, last)
		})
		if err != nil {
			return wrapError(err, "read the keys of requests in %v", p)
		}
	}
}

// completeIndex adds the keys up to the sequence last to x, including those of purged messages.
func (p *partition) completeIndex(ctx context.Context, x *requestKeyIndex, last uint64) error {
	if err := p.readRequestKeys(ctx, x, last); err != nil {
		return err
	}
	read, next := p.skipIndexTo(x, last+1)
	if next == read {
		return nil
	}
	// A purge saves keys before it removes their messages. So the bucket has the keys of all messages that were missed.
	st, err := p.fetchStreamState(ctx)
	var purged []requestKey
	if err == nil && st.FirstSeq > max(1, next) {
		purged, err = p.readPurgedRequestKeys(ctx, next, min(st.FirstSeq, read))
	}
	if err != nil {
		return err
	}
	limit := p.maxIndexedKeys()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(purged) > 0 {
		x.insert(purged, limit)
	}
	x.next = max(x.next, read)
	return nil
}

// readRequestKeys adds the keys of the recent stored messages up to the sequence last to x.
func (p *partition) readRequestKeys(ctx context.Context, x *requestKeyIndex, last uint64) error {
	for {
		if read := p.firstUnread(x); read == 0 || read+maxSingleReads <= last {
			if err := p.t.s.retryUntilDone(ctx, func(context.Context) error { return p.loadRequestKeys(ctx, x, last) }); err != nil {
				return err
			}
		}
		read := p.firstUnread(x)
		if read > last {
			return nil
		}
		if more, err := p.indexMessages(ctx, x, read, min(last, read+maxSingleReads-1)); !more || err != nil {
			return err
		}
	}
}

// indexMessages requests the first stored message from each of the sequences first to last, and indexes them. The requests are
// concurrent, because a process that needs a round trip for each message may never catch up. more is false if the log ends before last.
func (p *partition) indexMessages(ctx context.Context, x *requestKeyIndex, first, last uint64) (more bool, err error) {
	messages, errs := make([]storedMessage, last-first+1), make([]error, last-first+1)
	read := func(i int) {
		messages[i], errs[i] = p.firstMessageFromSeq(ctx, first+uint64(i))
		messages[i].Body = nil
	}
	var others sync.WaitGroup
	for i := 1; i < len(messages); i++ {
		others.Go(func() { read(i) })
	}
	read(0)
	others.Wait()
	for i, m := range messages {
		switch err := errs[i]; {
		case errors.Is(err, errNone):
			return false, nil
		case errors.Is(err, tidemill.ErrCorrupt): // the message's rows are lost, so a repeated request may append them again
			p.skipIndexTo(x, m.seq+1)
		case err != nil:
			return false, err
		default:
			p.indexMessage(x, m)
		}
	}
	return true, nil
}

// loadRequestKeys indexes the recent messages up to the sequence upTo that x lacks. It reads only the subjects of requests.
func (p *partition) loadRequestKeys(ctx context.Context, x *requestKeyIndex, upTo uint64) error {
	st, err := p.fetchStreamState(ctx, jetstream.WithSubjectFilter(p.subjectWildcard()))
	if err != nil {
		return err
	}
	meanBytes := st.Bytes/max(1, st.Msgs) + 1
	upTo = min(upTo, st.LastSeq)
	if read, _ := p.skipIndexTo(x, st.LastSeq+1-min(st.LastSeq, requestWindow, requestWindowBytes/meanBytes)); read > upTo {
		return nil
	}
	subjects := slices.DeleteFunc(slices.Collect(maps.Keys(st.Subjects)), func(s string) bool { return !isRequestSubject(s) })
	// A consumer may run on a replica that lags. The leader tells up to which sequence it has to deliver.
	last := uint64(0)
	if len(subjects) == len(st.Subjects) && len(subjects) > 0 {
		last = upTo
	}
	for _, subject := range subjects {
		if last >= upTo {
			break
		}
		m, err := p.lastMessage(ctx, subject[strings.LastIndexByte(subject, '.')+1:])
		switch {
		case errors.Is(err, errNone): // the message is damaged or was just purged, so the caller has to read one by one
			return nil
		case err != nil && !errors.Is(err, tidemill.ErrCorrupt):
			return err
		}
		last = max(last, m.seq)
	}
	if complete, err := p.consumeRequestKeys(ctx, x, subjects, min(last, upTo), meanBytes); err != nil || !complete {
		return err
	}
	p.skipIndexTo(x, upTo+1)
	return nil
}

// consumeRequestKeys indexes the messages of the given subjects up to the sequence last. complete is false if the server did not
// deliver them all. It must not index later messages, because those of a new subject may lie between them.
func (p *partition) consumeRequestKeys(ctx context.Context, x *requestKeyIndex, subjects []string, last, meanBytes uint64) (complete bool, err error) {
	next := p.firstUnread(x)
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
