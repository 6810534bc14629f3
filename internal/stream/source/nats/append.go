package nats

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Append implements source.Topic. An empty batch stores nothing, not even its key. Rows larger than MaxAppendBytes in
// total are refused with ErrInvalid.
//
// The offset comes from the last message, and the new message is published on the condition that the last message has
// not changed. Producers in different processes therefore never take the same offset. If the acknowledgement is lost,
// Append checks whether the message at the expected sequence carries its own random number (the mark), and resends the
// message only if it does not. A repeated key is detected from the last message of its prefix, and an older key by a
// search among the prefix's messages.
func (t *topic) Append(ctx context.Context, p int, rs arrow.RecordBatch, key string) (tidemill.Range, error) {
	return t.append(ctx, p, rs, key, "")
}

// AppendWrite implements source.WriteHeaderAppender. If w would make the message too large, the rows are stored without w.
func (t *topic) AppendWrite(ctx context.Context, p int, rs arrow.RecordBatch, key string, w source.Write) (tidemill.Range, error) {
	write, err := source.EncodeWriteHeader(w, rs.NumRows())
	if err != nil {
		return tidemill.Range{}, fmt.Errorf("append to topic %q: %w", t.name, err)
	}
	return t.append(ctx, p, rs, key, write)
}

// append stores rows together with write, which is an encoded source.Write or "".
func (t *topic) append(ctx context.Context, p int, rs arrow.RecordBatch, key, write string) (tidemill.Range, error) {
	part, err := t.partition(p)
	if err != nil {
		return tidemill.Range{}, err
	}
	a := &pendingAppend{p: part, token: noPrefix, mark: t.s.cfg.Rand(), write: write}
	if a.key, err = source.ParseAppendKey(key); err != nil {
		return tidemill.Range{}, err
	}
	if key != "" {
		a.token = subjectTokenForKeyPrefix(a.key.Prefix)
	}
	if rs.NumRows() > 0 {
		if err := a.encode(ctx, rs); err != nil {
			return tidemill.Range{}, err
		}
	}
	select {
	case <-part.turn:
		defer func() { part.turn <- struct{}{} }()
	case <-ctx.Done():
		return tidemill.Range{}, wrapError(ctx.Err(), "append to %v", part)
	}
	r, err := a.publishWithRetry(ctx)
	if err != nil {
		// After a failure, the cached tail and keys may be stale.
		part.tail, part.keys = nil, nil
	}
	return r, err
}

// maxSpaceRetries limits how often one append grows or purges the partition and retries. It exceeds the number of steps
// needed to grow from the smallest reservation to a whole store.
const maxSpaceRetries = 64

// pendingAppend holds the state of one Append call across its retries.
type pendingAppend struct {
	p     *partition
	token string
	key   source.Key
	mark  uint64
	rows  int64
	write string // value of source.WriteHeader, or "" for none
	data  []byte // the encoded frame, whose offset and checksum are rewritten for each try; nil if there are no rows
	// for each unacknowledged try, the sequence that it expected to be last; the message may be stored right after any
	// of them
	unacknowledged []uint64
	spaceRetries   int       // number of retries after growing or purging the partition
	waitingSince   time.Time // time at which the append began to wait for space; zero if it has not waited
}

// waitForSpace sleeps briefly if space may soon become free, either because a job is still training on the topic or
// because deletable rows exist. It reports whether the append should be retried. The total wait is limited by
// Config.FullWait.
func (a *pendingAppend) waitForSpace(ctx context.Context) bool {
	if a.waitingSince.IsZero() {
		a.waitingSince = time.Now()
	}
	if time.Since(a.waitingSince) >= a.p.t.s.cfg.FullWait {
		return false
	}
	r, err := a.p.t.s.readRetentionHolders(ctx, a.p.t.name, a.p.t.identity)
	return err == nil && (len(r.holders) > 0 || a.p.t.s.diagnoseOutOfSpace(ctx).canFree) && retry.Sleep(ctx, 200*time.Millisecond)
}

func (a *pendingAppend) encode(ctx context.Context, rs arrow.RecordBatch) error {
	t := a.p.t
	fitter, print := t.currentSchemaConverter()
	fit, err := fitter.Fit(rs)
	if errors.Is(err, tidemill.ErrInvalid) {
		// Another process may have added the columns.
		if rerr := t.refresh(ctx); rerr != nil {
			return rerr
		}
		fitter, print = t.currentSchemaConverter()
		fit, err = fitter.Fit(rs)
	}
	if err != nil {
		return fmt.Errorf("append to %v: %w", a.p, err)
	}
	defer fit.Release()
	a.rows = fit.NumRows()
	header := frame.New(frame.Frame{Rows: a.rows, Fingerprint: print, Mark: a.mark, Key: a.key.StoredString()})
	a.data, err = rows.AppendIPCMessageWithLimit(header, MaxAppendBytes, fit, t.s.cfg.Mem)
	if err != nil {
		return fmt.Errorf("append to %v: %w", a.p, err)
	}
	return nil
}

// publishWithRetry publishes the message and retries until the outcome is final. The caller holds the partition's append lock,
// p.turn.
func (a *pendingAppend) publishWithRetry(ctx context.Context) (tidemill.Range, error) {
	p := a.p
	wait := retry.Backoff{First: time.Millisecond, Most: time.Second}
	for {
		link := p.dropStaleCache()
		if p.tail == nil || p.link != link {
			t, err := p.readTail(ctx)
			if err != nil {
				return tidemill.Range{}, err
			}
			p.tail, p.keys, p.link = &t, nil, link
			if r, ok, err := a.findStoredAttempt(ctx); ok || err != nil {
				return r, err
			}
		}
		if a.key.Number >= 0 {
			// Read the prefix's last key after reading the end of the log. If another producer appends a key in
			// between, the conditional publish then fails.
			k, err := p.lastAppendKey(ctx, a.key.Prefix)
			if err != nil {
				return tidemill.Range{}, err
			}
			if a.key.Number <= k.number {
				return p.offsetsForAppendKey(ctx, k, a.key)
			}
			if err := a.key.CheckFollowsLastKey(p.t.name, p.p, k.number); err != nil {
				return tidemill.Range{}, err
			}
		}
		if a.data == nil {
			return tidemill.Range{First: p.tail.next, Next: p.tail.next}, nil
		}
		if p.t.s.connectionGeneration() != link {
			continue
		}
		seq, err := a.publish(ctx)
		if err == nil {
			r := tidemill.Range{First: p.tail.next, Next: p.tail.next + a.rows}
			p.tail = &logEndPosition{seq: seq, next: r.Next}
			p.recordLogEnd(seq, r.Next)
			k := lastKeyedAppend{number: a.key.Number, rows: r, seq: seq}
			if a.key.Number >= 0 {
				p.cacheLastAppendKey(a.key.Prefix, k)
			}
			if isRequestKeyPrefix(a.key.Prefix) {
				p.indexJustAppendedKey(link, a.key.Prefix, k)
			}
			p.scheduleLogEndSave(link, logEndRecord{seq, r.Next}, a.key.Prefix, k)
			return r, nil
		}
		exp := p.tail.seq
		p.tail, p.keys = nil, nil
		switch {
		case isConflict(err):
			// Another producer appended first, or an earlier try of this append was stored.
		case isTooLarge(err) && a.write != "":
			p.t.s.cfg.Logger.Warn("the message is too large with its row numbers; storing it without them", "partition", p.String(), "err", err)
			a.write = ""
		case isTooLarge(err):
			return tidemill.Range{}, p.messageTooLargeError(ctx, len(a.data), err)
		case p.t.s.isShutdownRefusal(ctx, err, link): // the server refused the rows because it is shutting down; retry when it is back
			if !wait.Wait(ctx) {
				return tidemill.Range{}, fmt.Errorf("append to %v: %w: %w (%w)", p, tidemill.ErrUnavailable, ctx.Err(), err)
			}
		case isOutOfSpace(err):
			freed, rerr := p.growOrPurgeWhenFull(ctx, err)
			if rerr != nil {
				return tidemill.Range{}, rerr
			}
			if freed {
				p.t.s.clearOutOfSpaceDiagnosis()
			}
			if !freed && a.waitForSpace(ctx) {
				continue
			}
			if a.spaceRetries++; !freed || a.spaceRetries > maxSpaceRetries {
				return tidemill.Range{}, p.noSpaceError(ctx, len(a.data)+len(a.write), err)
			}
		case isTransient(err):
			if !slices.Contains(a.unacknowledged, exp) {
				a.unacknowledged = append(a.unacknowledged, exp)
			}
			if errors.Is(err, nats.ErrNoResponders) || errors.Is(err, jetstream.ErrNoStreamResponse) {
				// No stream listens on this subject. Either the topic was deleted or the server is starting.
				if _, _, err := p.t.readTopicRecord(ctx); errors.Is(err, tidemill.ErrNotFound) {
					return tidemill.Range{}, err
				}
			}
			if !wait.Wait(ctx) {
				return tidemill.Range{}, fmt.Errorf("append to %v: the rows may or may not be stored: %w: %w (%w)", p, tidemill.ErrUnavailable, ctx.Err(), err)
			}
		default:
			return tidemill.Range{}, wrapError(err, "append to %v", p)
		}
	}
}

// publishHeaders returns the headers of a message that is stored only right after sequence seq. write is an encoded source.Write or "".
// Both values are padded so that the headers, which lie before the data in a reader's memory, take a multiple of 8 bytes.
// Column values can then be read in place.
func publishHeaders(seq uint64, write string) nats.Header {
	h := nats.Header{jetstream.ExpectedLastSeqHeader: {fmt.Sprintf("%013d", seq)}}
	if write != "" {
		line := len(source.WriteHeader) + len(": ") + len(write) + len("\r\n")
		h.Set(source.WriteHeader, write+strings.Repeat("=", -line&7))
	}
	return h
}

func (a *pendingAppend) publish(ctx context.Context) (uint64, error) {
	p := a.p
	frame.SetOffsetAndChecksum(a.data, p.tail.next)
	actx, cancel := context.WithTimeout(ctx, p.t.s.cfg.AttemptTimeout)
	defer cancel()
	ack, err := p.t.s.js.PublishMsg(actx, &nats.Msg{
		Subject: partitionSubject(p.t.name, p.t.identity, p.p, a.token),
		Header:  publishHeaders(p.tail.seq, a.write),
		Data:    a.data,
	}, jetstream.WithRetryAttempts(0))
	if err != nil {
		return 0, err
	}
	return ack.Sequence, nil
}

// findStoredAttempt checks whether an unacknowledged try of this append was stored. Its message can only be directly after the
// sequence that the try expected to be last.
func (a *pendingAppend) findStoredAttempt(ctx context.Context) (tidemill.Range, bool, error) {
	for _, exp := range a.unacknowledged {
		if a.p.tail.seq <= exp {
			continue // the log has not grown since that try; the retry has the same condition, so only one of the two can succeed
		}
		m, err := a.p.firstMessageFromSeq(ctx, exp+1)
		if errors.Is(err, errNone) || errors.Is(err, tidemill.ErrCorrupt) {
			continue // the message at that sequence is not from this append
		}
		if err != nil {
			return tidemill.Range{}, false, err
		}
		if m.seq == exp+1 && m.Mark == a.mark {
			return tidemill.Range{First: m.First, Next: m.Next()}, true, nil
		}
	}
	a.unacknowledged = slices.DeleteFunc(a.unacknowledged, func(exp uint64) bool { return a.p.tail.seq > exp })
	return tidemill.Range{}, false, nil
}
