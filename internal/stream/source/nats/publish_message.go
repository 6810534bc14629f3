package nats

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # The rules of an append
//
//   - Offsets are dense. The next offset is the last message's first offset plus its rows. An append is published with
//     Nats-Expected-Last-Sequence set to that message's sequence, for format 1 in 13 digits or more (then the header has a multiple of 8
//     bytes, and a reader finds values aligned in its memory; a reader does not rely on it); if another message came first, the server
//     refuses it and the tail is read again.
//   - A lost reply causes no duplicate. The message can only be directly after the sequence that it expected. If that position is taken,
//     the mark shows whether it holds this append's message. If it is free, the append is sent again with the same condition, which also
//     rejects a late copy of the first attempt.
//   - An append key is accepted only once, without a time limit. The last key of a prefix is in the last message under the prefix's own
//     subject. The keys of a prefix increase, so a search finds an older key, and its range of offsets is returned. A conditional append
//     with the key PREFIX/AFTER..NUMBER is checked under the sequence condition above, and stored as PREFIX/NUMBER. An AFTER of 0 also
//     matches a prefix without keys.
//   - A request's key is remembered for a limited time. Its prefix is tidemill-request: and the XXH3-128 of the idempotency key in
//     hexadecimal, followed by :of=PARTITIONS if the topic has grown. Its number is the count of the request's rows up to the message's
//     last one, times 2²⁷, plus 27 bits of a hash of the request. It is found among the partition's recent messages and its pages (design:
//     keys of requests).

// maxSpaceRetries limits how often one append grows or purges the partition and retries. It exceeds the number of steps
// needed to grow from the smallest reservation to a whole store.
const maxSpaceRetries = 64

// pendingMessage holds the state of one message across its retries. Its methods need the partition's append lock, p.turn.
//
// A call leaves the message only if a key up to the cached tail refuses it. The tail has then moved since any earlier try
// with that call. So all tries that can still be stored have the same calls.
type pendingMessage struct {
	p     *partition
	calls []*appendCall // the calls that have no result yet; there are several only in a compact frame
	// for each unacknowledged try, the sequence that it expected to be last; the message may be stored right after any
	// of them
	unacknowledged []uint64
	spaceRetries   int       // number of retries after growing or purging the partition
	waitingSince   time.Time // time at which the append began to wait for space; zero if it has not waited
}

// publishAndAnswer publishes the message, and sends each call its result.
func (m *pendingMessage) publishAndAnswer(ctx context.Context) {
	first, err := m.publishWithRetry(ctx)
	if err != nil {
		// After a failure, the cached tail and keys may be stale.
		m.p.tail, m.p.keys = nil, nil
	}
	for _, c := range m.calls {
		switch {
		case err == nil:
			c.done <- appendResult{rows: tidemill.Range{First: first, Next: first + c.Rows}}
			first += c.Rows
		case isTooLarge(err) && len(m.calls) > 1: // the server may accept the calls one by one
			(&pendingMessage{p: m.p, calls: []*appendCall{c}}).publishAndAnswer(ctx)
		default:
			c.done <- appendResult{err: err}
		}
	}
}

// publishWithRetry publishes the message and retries until the outcome is final. It returns the offset of the first row.
func (m *pendingMessage) publishWithRetry(ctx context.Context) (first int64, err error) {
	p := m.p
	wait := retry.Backoff{First: time.Millisecond, Most: time.Second}
	defer p.endTurn()
	for lost := false; len(m.calls) > 0; {
		if lost || !p.turns.joined {
			if err := p.awaitTurn(ctx, lost); err != nil {
				return 0, m.waitError(err)
			}
		}
		link := p.dropStaleCache()
		if p.tail == nil || p.link != link {
			_, indexed := p.requestKeyIndex()
			t, err := p.readTail(ctx)
			if err != nil {
				return 0, err
			}
			if indexed > t.seq+1 { // the log was replaced by an earlier copy
				p.resetRequestKeyIndex()
			}
			if p.link != link {
				p.own = ownLog{}
			}
			p.tail, p.keys, p.link = &t, nil, link
			if first, ok, err := m.findStoredAttempt(ctx); ok || err != nil {
				return first, err
			}
		}
		// Read the keys after reading the end of the log. If another producer appends a key in between, the conditional
		// publish then fails.
		overtaken, err := m.answerRepeatedKeys(ctx)
		if err != nil {
			return 0, err
		}
		if len(m.calls) == 0 || p.tail == nil || p.t.s.connectionGeneration() != link {
			lost = overtaken
			continue
		}
		if m.calls[0].data == nil {
			return p.tail.next, nil
		}
		if last := m.calls[0].lastSeq; last > 0 && p.tail.seq >= last {
			return 0, fmt.Errorf("append to %v: too many other appends came first: %w", p, tidemill.ErrConflict)
		}
		f, msg := m.encode()
		seq, err := p.publish(ctx, msg)
		if err == nil {
			p.recordAppended(link, storedMessage{Frame: f, seq: seq})
			return f.First, nil
		}
		expected := p.tail.seq
		p.tail, p.keys = nil, nil
		if lost = isConflict(err); !lost {
			p.endTurn() // the others need not wait while this process waits for space or for the server
		}
		if err := m.prepareRetry(ctx, err, len(msg.Data), logPosition{link, expected}, &wait); err != nil {
			return 0, err
		}
	}
	return 0, nil
}

// waitError returns the error for an append that failed while it waited for its turn.
func (m *pendingMessage) waitError(err error) error {
	if len(m.unacknowledged) > 0 {
		return fmt.Errorf("append to %v: the rows may or may not be stored: %w: %w", m.p, tidemill.ErrUnavailable, err)
	}
	return wrapError(err, "append to %v", m.p)
}

// logPosition is a sequence of the log, as it was seen on the connection with the number link.
type logPosition struct{ link, seq uint64 }

// prepareRetry handles the failure of a try, which had size bytes and was to be stored after the given position. It returns nil if
// the message should be published again.
func (m *pendingMessage) prepareRetry(ctx context.Context, failure error, size int, after logPosition, wait *retry.Backoff) error {
	p, c := m.p, m.calls[0]
	switch {
	case isConflict(failure):
		// Another producer appended first, or an earlier try of this append was stored.
	case isTooLarge(failure) && !c.compact && c.Write != "":
		p.t.s.cfg.Logger.Warn("the message is too large with its row numbers; storing it without them", "partition", p.String(), "err", failure)
		c.Write = ""
	case isTooLarge(failure):
		return p.messageTooLargeError(ctx, size, failure)
	case p.t.s.isShutdownRefusal(ctx, failure, after.link): // the server refused the rows because it is shutting down; retry when it is back
		if !wait.Wait(ctx) {
			return fmt.Errorf("append to %v: %w: %w (%w)", p, tidemill.ErrUnavailable, ctx.Err(), failure)
		}
	case isOutOfSpace(failure):
		freed, err := p.growOrPurgeWhenFull(ctx, failure)
		if err != nil {
			return err
		}
		if freed {
			p.t.s.clearOutOfSpaceDiagnosis()
		}
		if !freed && m.waitForSpace(ctx) {
			return nil
		}
		if m.spaceRetries++; !freed || m.spaceRetries > maxSpaceRetries {
			return p.noSpaceError(ctx, size+len(c.Write), failure)
		}
	case isTransient(failure):
		if !slices.Contains(m.unacknowledged, after.seq) {
			m.unacknowledged = append(m.unacknowledged, after.seq)
		}
		if err := p.t.deletedErrorIfUnanswered(ctx, failure); err != nil {
			return err
		}
		if !wait.Wait(ctx) {
			return fmt.Errorf("append to %v: the rows may or may not be stored: %w: %w (%w)", p, tidemill.ErrUnavailable, ctx.Err(), failure)
		}
	default:
		return wrapError(failure, "append to %v", p)
	}
	return nil
}

// waitForSpace sleeps briefly if space may soon become free, either because a job is still training on the topic or
// because deletable rows exist. It reports whether the append should be retried. The total wait is limited by
// Config.FullWait.
func (m *pendingMessage) waitForSpace(ctx context.Context) bool {
	t := m.p.t
	if m.waitingSince.IsZero() {
		m.waitingSince = time.Now()
	}
	if time.Since(m.waitingSince) >= t.s.cfg.FullWait {
		return false
	}
	r, err := t.s.readRetentionHolders(ctx, t.name, t.identity)
	return err == nil && (len(r.holders) > 0 || t.s.diagnoseOutOfSpace(ctx).canFree) && retry.Sleep(ctx, 200*time.Millisecond)
}

// answerRepeatedKeys answers and removes the calls whose keys are stored already, or do not follow the stored ones. If it finds a
// key beyond the cached tail, it only discards that tail, and reports that another process has overtaken this one.
func (m *pendingMessage) answerRepeatedKeys(ctx context.Context) (overtaken bool, err error) {
	p := m.p
	last := make([]lastKeyedAppend, len(m.calls))
	for i, c := range m.calls {
		if c.Key.Number < 0 {
			continue
		}
		if last[i], err = p.lastAppendKey(ctx, c.Key.Prefix); err != nil {
			return false, err
		}
		if last[i].seq > p.tail.seq {
			p.tail, p.keys = nil, nil
			return true, nil
		}
	}
	var rest []*appendCall
	refused := false
	for i, c := range m.calls {
		var res appendResult
		switch {
		case c.Key.Number < 0:
		case c.Key.Number <= last[i].number:
			res.repeated = true
			res.rows, res.err = p.offsetsForAppendKey(ctx, last[i], c.Key)
		default:
			res.err = c.Key.CheckFollowsLastKey(p.t.name, p.p, last[i].number)
		}
		if res.repeated || res.err != nil {
			c.done <- res
		} else {
			rest = append(rest, c)
		}
		refused = refused || res.err != nil
	}
	if refused { // the cached keys may be stale, and the caller may try again
		p.tail, p.keys = nil, nil
	}
	m.calls = rest
	return false, nil
}

// encode returns the message that stores the calls after the cached tail, and its frame.
func (m *pendingMessage) encode() (frame.Frame, *nats.Msg) {
	p, head := m.p, m.calls[0]
	f := frame.Frame{First: p.tail.next, Fingerprint: head.print, Mark: head.mark}
	token := noPrefix
	for _, c := range m.calls {
		f.Appends = append(f.Appends, c.Append)
		f.Rows += c.Rows
		switch {
		case c.compact && source.IsRequestPrefix(c.Key.Prefix):
			token = compactRequestToken
		case c.Key.Number >= 0:
			token = subjectTokenForKeyPrefix(c.Key.Prefix)
		}
	}
	msg := &nats.Msg{Subject: partitionSubject(p.t.name, p.t.identity, p.p, token)}
	if !head.compact {
		frame.SetOffsetAndChecksum(head.data, f.First)
		msg.Header, msg.Data = publishHeaders(p.tail.seq, head.Write), head.data
		return f, msg
	}
	for _, c := range m.calls {
		f.Body = append(f.Body, c.data...)
	}
	msg.Header, msg.Data = nats.Header{jetstream.ExpectedLastSeqHeader: {strconv.FormatUint(p.tail.seq, 10)}}, frame.NewCompact(f)
	return f, msg
}

// publishHeaders returns the headers of an Arrow message that is stored only right after sequence seq. write is an encoded
// source.Write or "". Both values are padded so that the headers, which lie before the data in a reader's memory, take a
// multiple of 8 bytes. Column values can then be read in place.
func publishHeaders(seq uint64, write string) nats.Header {
	h := nats.Header{jetstream.ExpectedLastSeqHeader: {fmt.Sprintf("%013d", seq)}}
	if write != "" {
		line := len(source.WriteHeader) + len(": ") + len(write) + len("\r\n")
		h.Set(source.WriteHeader, write+strings.Repeat("=", -line&7))
	}
	return h
}

// publish makes one try to store a message, and returns its sequence.
func (p *partition) publish(ctx context.Context, msg *nats.Msg) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, p.t.s.cfg.AttemptTimeout)
	defer cancel()
	ack, err := p.t.s.js.PublishMsg(ctx, msg, jetstream.WithRetryAttempts(0))
	if err != nil {
		return 0, err
	}
	return ack.Sequence, nil
}

// recordAppended updates the cached tail and keys after this process has stored m, on the connection with the number link.
func (p *partition) recordAppended(link uint64, m storedMessage) {
	p.tail = &logEndPosition{seq: m.seq, next: m.Next()}
	p.own.add(m)
	p.recordLogEnd(m.seq, m.Next())
	if x, next := p.requestKeyIndex(); next == m.seq && link == p.t.s.connectionGeneration() {
		p.indexMessage(x, m)
	}
	key, last := m.Appends[0].Key, lastKeyedAppend{number: -1}
	if key.Number >= 0 && !source.IsRequestPrefix(key.Prefix) {
		last = lastKeyedAppend{number: key.Number, rows: tidemill.Range{First: m.First, Next: m.Next()}, seq: m.seq}
		p.cacheLastAppendKey(key.Prefix, last)
	}
	p.scheduleLogEndSave(link, LogEnd{m.seq, m.Next()}, key.Prefix, last)
}

// findStoredAttempt checks whether an unacknowledged try was stored, and returns the offset of its first row. Its message can
// only be directly after the sequence that the try expected to be last.
func (m *pendingMessage) findStoredAttempt(ctx context.Context) (first int64, found bool, err error) {
	p := m.p
	for _, exp := range m.unacknowledged {
		if p.tail.seq <= exp {
			continue // the log has not grown since that try; the retry has the same condition, so only one of the two can succeed
		}
		stored, err := p.firstMessageFromSeq(ctx, exp+1)
		if errors.Is(err, errNone) || errors.Is(err, tidemill.ErrCorrupt) {
			continue // the message at that sequence is not from this append
		}
		if err != nil {
			return 0, false, err
		}
		if stored.seq == exp+1 && stored.Mark == m.calls[0].mark {
			return stored.First, true, nil
		}
	}
	m.unacknowledged = slices.DeleteFunc(m.unacknowledged, func(exp uint64) bool { return p.tail.seq > exp })
	return 0, false, nil
}
