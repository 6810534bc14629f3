package nats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// partition is one log of a topic. It is a JetStream stream without gaps whose messages carry row offsets.
type partition struct {
	t           *topic
	p           int
	subject     string // begins the subjects of the partition's messages
	st          jetstream.Stream
	turn        chan struct{} // append lock; holds one token, which a goroutine takes before it appends
	highestNext atomic.Int64  // highest end offset of the log that this process has seen
	indexReads  *sharedRead   // reads that update the index of request keys
	turns       sharedTurns   // order in which this process and others append

	// The following fields are guarded by the append lock, the channel turn.
	tail    *logEndPosition
	link    uint64                     // number of the connection on which the cached tail was read
	keys    map[string]lastKeyedAppend // last key of each prefix, valid as of the cached tail
	own     ownLog
	growErr error // error from the last failed attempt to grow the partition

	mu        sync.Mutex
	cacheLink uint64                     // guarded by mu; number of the connection on which the fields below were read
	firstSeq  uint64                     // guarded by mu; first stored sequence when last read; 0 if never read
	cached    cachedPartitionBounds      // guarded by mu; the partition's bounds when they were last read
	known     LogEnd                     // guarded by mu; newest end of the log that this process has seen
	pending   unsavedLogEndAndAppendKeys // guarded by mu; the end and the keys that have yet to be written to the bucket
	requests  *requestKeyIndex           // guarded by mu; the keys of recent requests
	queue     []queuedCall               // guarded by mu; the appends that wait for the append lock, oldest first
}

// cachedPartitionBounds holds a partition's bounds together with the stream state for which they are valid.
type cachedPartitionBounds struct {
	streamFingerprint
	partitionBounds
}

// streamFingerprint identifies a state of a stream without reading any of its messages.
type streamFingerprint struct {
	first, last, count uint64
	written            time.Time // time at which the last message was stored
}

// logEndPosition is the end of the log: the last sequence and the offset that the next row gets.
type logEndPosition struct {
	seq  uint64
	next int64
}

func newPartition(t *topic, p int, st jetstream.Stream) *partition {
	part := &partition{t: t, p: p, subject: partitionSubjectPrefix(t.name, t.identity, p), st: st, turn: make(chan struct{}, 1), indexReads: newSharedRead(), cacheLink: t.s.connectionGeneration(), requests: &requestKeyIndex{}}
	part.turn <- struct{}{}
	part.turns.heard = make(chan struct{}, 1)
	return part
}

// connectionGeneration returns the number of the current connection to the server. After a reconnect, the server may have a stream that
// was restored from a backup. State cached from an earlier connection must therefore not be trusted, and must never be
// written to the server.
func (s *Stream) connectionGeneration() uint64 { return s.nc.Stats().Reconnects }

// dropStaleCache discards state cached from an earlier connection, and returns the number of the current connection.
func (p *partition) dropStaleCache() (link uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if link = p.t.s.connectionGeneration(); link != p.cacheLink {
		p.cacheLink, p.firstSeq, p.cached, p.known = link, 0, cachedPartitionBounds{}, LogEnd{}
		p.pending = unsavedLogEndAndAppendKeys{writing: p.pending.writing}
		p.requests = &requestKeyIndex{}
		p.highestNext.Store(0)
	}
	return link
}

// raiseKnownEndOffset records that the log extends at least to the offset next.
func (p *partition) raiseKnownEndOffset(next int64) {
	for {
		old := p.highestNext.Load()
		if next <= old || p.highestNext.CompareAndSwap(old, next) {
			return
		}
	}
}

func (p *partition) String() string { return fmt.Sprintf("topic %q partition %d", p.t.name, p.p) }

// storedMessage is the frame of a stored message, with its sequence and append time.
type storedMessage struct {
	frame.Frame
	seq   uint64
	time  time.Time
	write string // value of source.WriteHeader, or "" if it has none
}

// storedAppend is one of the appends whose rows a message holds.
type storedAppend struct {
	rows  tidemill.Range
	key   source.Key
	write string // value of source.WriteHeader, or "" if it has none
}

// appends returns the appends of a message, in order.
func (m storedMessage) appends() iter.Seq[storedAppend] {
	return func(yield func(storedAppend) bool) {
		all := m.Appends
		if all == nil {
			key, _ := source.ParseAppendKey(m.Key) // frame.Parse has checked the key
			all = []frame.Append{{Rows: m.Rows, Key: key, Write: m.write}}
		}
		first := m.First
		for _, a := range all {
			if !yield(storedAppend{tidemill.Range{First: first, Next: first + a.Rows}, a.Key, a.Write}) {
				return
			}
			first += a.Rows
		}
	}
}

// parseMessage decodes a stored message. If the error is tidemill.ErrCorrupt, the result still has the sequence, and the
// offset range if the header is plausible.
func (p *partition) parseMessage(m *jetstream.RawStreamMsg) (storedMessage, error) {
	f, err := frame.Parse(m.Data)
	if err != nil {
		torn := storedMessage{seq: m.Sequence, time: FirstAppendTime(m.Header, m.Time)}
		if first, next, ok := frame.OffsetsOfCorruptFrame(m.Data); ok {
			torn.First, torn.Rows = first, next-first
		}
		return torn, fmt.Errorf("%v sequence %d: %w", p, m.Sequence, err)
	}
	return storedMessage{Frame: f, seq: m.Sequence, time: FirstAppendTime(m.Header, m.Time), write: m.Header.Get(source.WriteHeader)}, nil
}

// AppendedHeader is set on messages restored from a backup. It holds the original append time, in Unix nanoseconds.
const AppendedHeader = "Tidemill-Appended"

// FirstAppendTime returns the time at which a message's rows were first appended. Without an AppendedHeader it returns its
// argument at, the time at which the server stored the message.
func FirstAppendTime(h nats.Header, at time.Time) time.Time {
	if v, ok := h[AppendedHeader]; ok && len(v) > 0 {
		if ns, err := strconv.ParseInt(v[0], 10, 64); err == nil {
			return time.Unix(0, ns).UTC()
		}
	}
	return at
}

// errNone is returned if the requested message does not exist.
var errNone = errors.New("no such message")

// firstMessageFromSeq reads the first stored message whose sequence number is seq or higher.
func (p *partition) firstMessageFromSeq(ctx context.Context, seq uint64) (storedMessage, error) {
	return p.getMessageWithRetry(ctx, func(ctx context.Context) (*jetstream.RawStreamMsg, error) {
		return p.fetchMessage(ctx, getMessageRequest{Seq: seq, NextFor: p.subjectWildcard()})
	})
}

// firstMessageOnSubject reads the first stored message whose subject ends in token and whose sequence number is seq or higher.
func (p *partition) firstMessageOnSubject(ctx context.Context, seq uint64, token string) (storedMessage, error) {
	return p.getMessageWithRetry(ctx, func(ctx context.Context) (*jetstream.RawStreamMsg, error) {
		return p.fetchMessage(ctx, getMessageRequest{Seq: seq, NextFor: partitionSubject(p.t.name, p.t.identity, p.p, token)})
	})
}

// lastMessage returns the last message with the given subject token. The token "*" matches all messages.
func (p *partition) lastMessage(ctx context.Context, token string) (storedMessage, error) {
	return p.getMessageWithRetry(ctx, func(ctx context.Context) (*jetstream.RawStreamMsg, error) {
		return p.fetchMessage(ctx, getMessageRequest{LastFor: partitionSubject(p.t.name, p.t.identity, p.p, token)})
	})
}

func (p *partition) subjectWildcard() string {
	return partitionSubject(p.t.name, p.t.identity, p.p, "*")
}

// fetchMessage reads one message from the stream's leader, because a lagging replica would return a stale tail. A
// stream with a single replica is read with a direct get, which avoids encoding up to a megabyte as text.
func (p *partition) fetchMessage(ctx context.Context, m getMessageRequest) (*jetstream.RawStreamMsg, error) {
	cfg := &p.st.CachedInfo().Config
	switch {
	case cfg.AllowDirect && cfg.Replicas > 1:
		return p.t.s.readMessageFromLeader(ctx, streamName(p.t.name, p.p), m)
	case m.LastFor != "":
		return p.st.GetLastMsgForSubject(ctx, m.LastFor)
	}
	return p.st.GetMsg(ctx, m.Seq, jetstream.WithGetMsgSubject(m.NextFor))
}

// getMessageWithRetry calls fetch and parses the message. Reads are safe to repeat, so it retries transient errors until ctx ends.
func (p *partition) getMessageWithRetry(ctx context.Context, fetch func(context.Context) (*jetstream.RawStreamMsg, error)) (storedMessage, error) {
	done, err := p.t.s.loads.acquire(ctx)
	if err != nil {
		return storedMessage{}, wrapError(err, "read %v", p)
	}
	var m *jetstream.RawStreamMsg
	err = p.t.s.retryUntilDone(ctx, func(ctx context.Context) (err error) {
		m, err = fetch(ctx)
		return cmp.Or(p.t.deletedErrorIfUnanswered(ctx, err), err)
	})
	done()
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound):
		return storedMessage{}, errNone
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return storedMessage{}, p.t.deletedError()
	case err != nil:
		return storedMessage{}, wrapError(err, "read %v", p)
	}
	return p.parseMessage(m)
}

// retryUntilDone calls f and retries it after transient failures until ctx ends. Each call is limited to AttemptTimeout.
func (s *Stream) retryUntilDone(ctx context.Context, f func(context.Context) error) error {
	wait := retry.Backoff{First: 10 * time.Millisecond, Most: time.Second}
	for {
		actx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
		reconnects := s.connectionGeneration()
		err := f(actx)
		cancel()
		if err == nil || !isTransient(err) && !s.isShutdownRefusal(ctx, err, reconnects) {
			return err
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w (%w)", ctx.Err(), err)
		}
		if !wait.Wait(ctx) {
			return ctx.Err()
		}
	}
}

// isShutdownRefusal reports whether an out-of-space refusal came from a server that is shutting down. Such a server refuses
// all writes, and accepts them again after its restart. reconnects is the reconnect count from before the refused
// request. If the count has changed, the server is assumed to have restarted.
func (s *Stream) isShutdownRefusal(ctx context.Context, refusal error, reconnects uint64) bool {
	if !isOutOfSpace(refusal) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
	defer cancel()
	info, err := s.js.AccountInfo(ctx)
	if err != nil {
		return isTransient(err)
	}
	return s.connectionGeneration() != reconnects || info.Limits.MaxStore == 0 && info.Limits.MaxMemory == 0
}

// retryBriefly calls f and retries it after transient failures, but gives up after a few attempts even if ctx has no deadline. A
// retry may repeat a write that succeeded, so f must be idempotent or report the repetition as an error.
func (s *Stream) retryBriefly(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := s.withRetryTimeout(ctx)
	defer cancel()
	return s.retryUntilDone(ctx, f)
}

// openJetStream opens the JetStream stream with the given name. It retries, because a cluster does not reply while it elects a
// leader.
func (s *Stream) openJetStream(ctx context.Context, name string) (st jetstream.Stream, err error) {
	err = s.retryBriefly(ctx, func(ctx context.Context) error {
		st, err = s.js.Stream(ctx, name)
		return err
	})
	return st, err
}

// deleteJetStream deletes the JetStream stream with the given name, if it exists.
func (s *Stream) deleteJetStream(ctx context.Context, name string) error {
	return s.retryBriefly(ctx, func(ctx context.Context) error {
		if err := s.js.DeleteStream(ctx, name); !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
		return nil
	})
}

// fetchStreamInfo fetches the configuration and state of the partition's stream from the server.
func (p *partition) fetchStreamInfo(ctx context.Context, opts ...jetstream.StreamInfoOpt) (info *jetstream.StreamInfo, err error) {
	err = p.t.s.retryBriefly(ctx, func(ctx context.Context) error {
		info, err = p.st.Info(ctx, opts...)
		return err
	})
	return info, err
}

// nextValidFrame returns the first valid frame at or after sequence seq, skipping corrupt and foreign messages.
func (p *partition) nextValidFrame(ctx context.Context, seq uint64) (storedMessage, error) {
	for {
		m, err := p.firstMessageFromSeq(ctx, seq)
		if !errors.Is(err, tidemill.ErrCorrupt) {
			return m, err
		}
		seq = m.seq + 1
	}
}

// fetchStreamState fetches the state of the partition's stream, including its first and last sequence.
func (p *partition) fetchStreamState(ctx context.Context, opts ...jetstream.StreamInfoOpt) (jetstream.StreamState, error) {
	var info *jetstream.StreamInfo
	err := p.t.s.retryUntilDone(ctx, func(ctx context.Context) (err error) {
		info, err = p.st.Info(ctx, opts...)
		return err
	})
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return jetstream.StreamState{}, p.t.deletedError()
	case err != nil:
		return jetstream.StreamState{}, wrapError(err, "read %v", p)
	case info.Config.Metadata[metaIdentity] != p.t.identity: // the stream belongs to a newer topic of the same name
		return jetstream.StreamState{}, p.t.deletedError()
	}
	p.dropStaleCache() // every read of the log starts by calling this method, so check for a reconnect here
	return info.State, nil
}

// readTail reads the end of the log.
func (p *partition) readTail(ctx context.Context) (logEndPosition, error) {
	st, err := p.fetchStreamState(ctx)
	if err != nil || st.LastSeq == 0 {
		return logEndPosition{}, err
	}
	t := logEndPosition{}
	m, err := p.lastMessage(ctx, "*")
	switch {
	case err == nil && m.seq >= st.LastSeq:
		t = logEndPosition{seq: m.seq, next: m.Next()}
	case err == nil, errors.Is(err, errNone), errors.Is(err, tidemill.ErrCorrupt):
		if t, err = p.findLastValidTail(ctx); err != nil {
			return logEndPosition{}, err
		}
	default:
		return logEndPosition{}, err
	}
	p.recordLogEnd(t.seq, t.next)
	return t, nil
}

// findLastValidTail finds the end of a log whose newest message is missing or is not a valid frame. Messages from other
// programs hold no rows and are skipped. Offsets of rows that an operator or an age limit has deleted are not reused.
func (p *partition) findLastValidTail(ctx context.Context) (logEndPosition, error) {
	st, err := p.fetchStreamState(ctx, jetstream.WithDeletedDetails(true))
	if err != nil {
		return logEndPosition{}, err
	}
	if st.Msgs == 0 {
		return p.endOfEmptiedLog(ctx, st.LastSeq)
	}
	t := logEndPosition{seq: st.LastSeq}
	var torn [][2]int64 // offset ranges stated in corrupt messages, newest first
	for seq := st.LastSeq; seq >= st.FirstSeq && seq > 0; seq-- {
		if slices.Contains(st.Deleted, seq) {
			continue
		}
		m, err := p.firstMessageFromSeq(ctx, seq)
		switch {
		case errors.Is(err, errNone), m.seq > seq:
			return logEndPosition{}, fmt.Errorf("%v: its newest message, sequence %d of stream %s, is damaged on the server's disk, so the next offset is unknown "+
				"(continue in a new topic: set it and its stream.from in the job's spec, then run \"tidemill submit --from JOB\"): %w", p, seq, streamName(p.t.name, p.p), tidemill.ErrCorrupt)
		case errors.Is(err, tidemill.ErrCorrupt):
			if m.Rows > 0 {
				torn = append(torn, [2]int64{m.First, m.Next()})
			}
			continue
		case err != nil:
			return logEndPosition{}, err
		}
		t.next = m.Next()
		break
	}
	for _, r := range slices.Backward(torn) {
		if r[0] == t.next {
			t.next = r[1]
		}
	}
	if slices.Contains(st.Deleted, st.LastSeq) {
		e, err := p.newestKnownLogEnd(ctx, st.LastSeq)
		t.seq, t.next = max(t.seq, e.Seq), max(t.next, e.Next)
		return t, err
	}
	return t, nil
}

// partitionBounds describes the contents of a partition: the messages [firstSeq, lastSeq] and the offsets [firstOffset, next).
type partitionBounds struct {
	firstSeq, lastSeq uint64
	firstOffset, next int64
}

func (b partitionBounds) empty() bool { return b.lastSeq == 0 }

// bounds returns the partition's current bounds. It reads the first and the last message, which may be large, only if
// the bounds are neither cached nor stored in the bucket.
func (p *partition) bounds(ctx context.Context) (partitionBounds, error) {
	st, err := p.fetchStreamState(ctx)
	if err != nil {
		return partitionBounds{}, err
	}
	now := streamFingerprint{st.FirstSeq, st.LastSeq, st.Msgs, st.LastTime}
	p.mu.Lock()
	known := p.cached
	p.mu.Unlock()
	if known.streamFingerprint == now && !known.empty() {
		return known.partitionBounds, nil
	}
	b, ok := p.boundsFromStreamState(ctx, st, known.partitionBounds)
	if !ok {
		if b, err = p.readBounds(ctx); err != nil {
			return partitionBounds{}, err
		}
	}
	// If the log changed after its state was read, the next call sees a different extent and ignores this cache entry.
	p.mu.Lock()
	p.cached = cachedPartitionBounds{now, b}
	p.mu.Unlock()
	return b, nil
}

// boundsFromStreamState derives the bounds of a log in state st without reading messages. The first offset is 0 for sequence 1,
// or is taken from the previously known bounds (before). The end comes from the cache or the bucket. ok is false if
// either is unknown.
func (p *partition) boundsFromStreamState(ctx context.Context, st jetstream.StreamState, before partitionBounds) (b partitionBounds, ok bool) {
	if st.Msgs == 0 {
		return b, false
	}
	b.firstSeq, b.lastSeq = st.FirstSeq, st.LastSeq
	switch {
	case st.FirstSeq == 1: // sequence 1 starts at offset 0, even if that message is damaged
	case !before.empty() && before.firstSeq == st.FirstSeq:
		b.firstOffset = before.firstOffset
	default:
		return b, false
	}
	p.mu.Lock()
	last := p.known
	p.mu.Unlock()
	if last.Seq != st.LastSeq {
		var err error
		if last, err = p.storedLogEnd(ctx); err != nil || last.Seq != st.LastSeq {
			return b, false
		}
		p.recordLogEnd(last.Seq, last.Next)
	}
	b.next = last.Next
	return b, true
}

func (p *partition) readBounds(ctx context.Context) (partitionBounds, error) {
	t, err := p.readTail(ctx)
	if err != nil || t.seq == 0 {
		return partitionBounds{}, err
	}
	p.mu.Lock()
	from := p.firstSeq
	p.mu.Unlock()
	// A purge only moves the first message forward, so the search can start at the previous first sequence.
	seq, offset, err := p.firstSeqAndOffset(ctx, max(1, from), t)
	if err != nil {
		return partitionBounds{}, err
	}
	return partitionBounds{firstSeq: seq, lastSeq: t.seq, firstOffset: offset, next: t.next}, nil
}

// firstSeqAndOffset returns the first stored sequence at or after seq, and the offset of its first row.
func (p *partition) firstSeqAndOffset(ctx context.Context, seq uint64, end logEndPosition) (uint64, int64, error) {
	m, err := p.nextValidFrame(ctx, seq)
	if errors.Is(err, errNone) {
		m, err = storedMessage{seq: end.seq + 1, Frame: frame.Frame{First: end.next}}, nil
	}
	if err != nil {
		return 0, 0, err
	}
	if m.seq > seq {
		st, err := p.fetchStreamState(ctx)
		if err != nil {
			return 0, 0, err
		}
		if st.FirstSeq < m.seq { // only a purge advances FirstSeq, so the messages from FirstSeq up to the one that was found are damaged
			r, _, err := p.t.readTopicRecord(ctx)
			if err != nil {
				return 0, 0, err
			}
			m.seq = st.FirstSeq
			if p.p < len(r.Floor) {
				m.First = min(m.First, r.Floor[p.p])
			} else {
				m.First = 0
			}
		}
	}
	p.mu.Lock()
	p.firstSeq = m.seq
	p.mu.Unlock()
	return m.seq, m.First, nil
}

// seqForOffset returns the sequence of the message that holds offset, which must lie within b. At the end of the log it returns
// the next sequence. If the message is lost, it returns the sequence after it. If the search has read the message, found holds it.
//
// Messages of a bulk load have similar sizes, so interpolation search usually succeeds at once. Binary search takes
// over after a few tries.
func (p *partition) seqForOffset(ctx context.Context, b partitionBounds, offset int64) (seq uint64, found *storedMessage, err error) {
	if offset >= b.next {
		return b.lastSeq + 1, nil, nil
	}
	if offset == b.firstOffset {
		return b.firstSeq, nil, nil
	}
	lo, hi := b.firstSeq, b.lastSeq // the message lies in [lo, hi]
	loOff, hiOff := b.firstOffset, b.next
	for try := 0; lo <= hi; try++ { // messages below lo hold lower offsets, and messages above hi hold higher ones
		mid := lo + (hi-lo)/2
		if try < 6 && hiOff > loOff {
			mid = lo + uint64(float64(hi-lo+1)*(float64(offset-loOff)/float64(hiOff-loOff)))
		}
		mid = min(max(mid, lo), hi)
		m, err := p.nextValidFrame(ctx, mid)
		if errors.Is(err, errNone) {
			hi, hiOff = mid-1, offset+1
			continue
		}
		if err != nil {
			return 0, nil, err
		}
		switch {
		case offset < m.First:
			hi, hiOff = mid-1, m.First
		case offset >= m.Next():
			lo, loOff = m.seq+1, m.Next()
		default:
			return m.seq, &m, nil
		}
	}
	return lo, nil, nil
}
