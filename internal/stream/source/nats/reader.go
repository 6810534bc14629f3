package nats

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # Damaged messages
//
// The server omits a message whose checksum is wrong. Offsets have no gaps, so the next message shows how many rows are missing.
//
//   - An unreadable message without a valid header is taken to hold no rows, and is skipped with a warning.
//   - A damaged last message is an error, because its row count is unknown and acknowledged offsets must not be reused.
//
// Tidemill's topics on Kafka skip foreign messages too, since an operator cannot delete a single message there.
//
// Rejected:
//   - Failing the job. One flipped bit in a year of rows would end it, and no user action could restore the row.
//   - Skipping rows without counting them. The loss would be silent.
//   - Guessing the offset after a damaged end. A low guess reuses offsets, and a high one counts rows that never existed.

// reader implements source.Reader. One goroutine fetches and decodes messages ahead of the caller, up to
// Config.PrefetchBytes. If the connection or the server's consumer is lost, it resumes after the last message received.
type reader struct {
	p       *partition
	cancel  context.CancelFunc
	done    chan struct{}     // closed when the goroutine has ended
	cur     *rows.BatchCursor // the caller's read position; used only by the caller's goroutine
	current messageSize       // size of the cursor's current piece; used only by the caller's goroutine
	reuses  atomic.Bool       // set by ReuseBuffers
	limit   atomic.Int64      // offset at which fetching stops; set by LimitPrefetch

	wake     chan struct{} // signaled when a piece is queued or err is set; capacity 1
	consumed chan struct{} // signaled when the caller has consumed rows or changed limit; capacity 1

	mu    sync.Mutex
	queue []fetchedAppend // guarded by mu; decoded messages that the caller has not taken yet
	bytes int             // guarded by mu; total size of queue, in bytes
	nrows int             // guarded by mu; number of rows in queue
	rest  int             // guarded by mu; size of the cursor's unread rows, in bytes
	end   int64           // guarded by mu; last known end offset of the log
	err   error           // guarded by mu; the error that stopped the reader

	// The following fields are used only by the fetching goroutine.
	nextSeq          uint64
	expect           int64 // next offset to queue; the next message must contain it
	meanMessageBytes int   // moving average of the message size, in bytes; 0 before the first message
	lastMessageRows  int64 // number of rows in the last message; 0 before the first message
	decoders         frame.TopicDecoder
	segment          *storedMessage // message nextSeq, if it refers to a segment whose rows are being queued
}

type fetchedAppend struct {
	rows.RowsOfOneAppend
	size int
}

// messageSize is the size of a message in bytes and in rows.
type messageSize struct{ bytes, rows int }

// newReader returns a reader that starts at an offset in message seq. first is that message if it has been read, or nil.
func newReader(p *partition, offset int64, seq uint64, first *storedMessage) *reader {
	// The reader lives until Close, so it cannot use the context of the call that created it.
	ctx, cancel := context.WithCancel(context.Background())
	r := &reader{
		p: p, cancel: cancel, done: make(chan struct{}),
		cur:  rows.NewBatchCursor(p.p, offset, p.t.s.cfg.Mem),
		wake: make(chan struct{}, 1), consumed: make(chan struct{}, 1),
		end: max(offset, p.highestNext.Load()), nextSeq: seq, expect: offset,
		decoders: frame.NewTopicDecoder(p.t.schemaByFingerprint, p.t.s.cfg.Mem),
	}
	p.t.s.reading.Add(1)
	r.limit.Store(math.MaxInt64)
	go r.run(ctx, first)
	return r
}

func notifyNonBlocking(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Next implements source.Reader.
func (r *reader) Next(ctx context.Context, limit int) (tidemill.Batch, error) {
	for {
		b, ok, err := r.cur.Next(limit, r.dequeuePiece, r.p.t.schema)
		if err != nil {
			return b, fmt.Errorf("%v: %w", r.p, err)
		}
		if ok {
			return r.trackUnreadBytes(b)
		}
		r.mu.Lock()
		err, empty := r.err, len(r.queue) == 0
		r.mu.Unlock()
		if !empty {
			continue // a message was queued after the cursor found the queue empty
		}
		if err != nil {
			return tidemill.Batch{}, err
		}
		select {
		case <-r.wake:
		case <-ctx.Done():
			return tidemill.Batch{}, ctx.Err()
		}
	}
}

// trackUnreadBytes records how much of the current message is still unread, and returns b. With many readers, one message can
// exceed a reader's prefetch share. The last rows of such a message are copied, because the caller still holds them
// when the next message arrives. Without the copy, both messages would stay in memory.
func (r *reader) trackUnreadBytes(b tidemill.Batch) (tidemill.Batch, error) {
	rest := int(int64(r.current.bytes) * int64(r.cur.Rest()) / int64(r.current.rows))
	r.mu.Lock()
	r.rest = rest
	r.mu.Unlock()
	notifyNonBlocking(r.consumed)
	if r.current.bytes <= r.p.t.s.prefetchBytesPerReader() || 2*rest >= r.current.bytes || 4*b.Rows.NumRows() > int64(r.current.rows) {
		return b, nil
	}
	defer b.Rows.Release()
	own, err := rows.Copy(b.Rows, r.p.t.s.cfg.Mem)
	if err != nil {
		return tidemill.Batch{}, fmt.Errorf("%v: %w", r.p, err)
	}
	b.Rows = own
	return b, nil
}

// dequeuePiece removes and returns the first piece in the queue, which contains the offset pos.
func (r *reader) dequeuePiece(pos int64) (rows.RowsOfOneAppend, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		return rows.RowsOfOneAppend{}, false
	}
	f := r.queue[0]
	r.queue[0] = fetchedAppend{}
	r.queue = r.queue[1:]
	r.bytes -= f.size
	r.rest, r.current = f.size, messageSize{f.size, int(max(1, f.Next()-f.First))}
	r.nrows -= int(f.Next() - max(pos, f.First))
	return f.RowsOfOneAppend, true
}

// AvoidCopies implements source.CopyAvoidingReader.
func (r *reader) AvoidCopies(rows int) { r.cur.AvoidCopies(rows) }

// ReuseBuffers implements source.PrefetchingReader. It has an effect only if the server is in this process.
func (r *reader) ReuseBuffers() { r.reuses.Store(true) }

// LimitPrefetch implements source.PrefetchingReader.
func (r *reader) LimitPrefetch(next int64) {
	r.limit.Store(next)
	notifyNonBlocking(r.consumed)
}

// AppendStamps implements source.WriteStampReader.
func (r *reader) AppendStamps(dst []source.WriteStamp) []source.WriteStamp {
	return r.cur.AppendStamps(dst)
}

// AppendArrivals implements source.ArrivalReader.
func (r *reader) AppendArrivals(dst []int64) []int64 { return r.cur.AppendArrivals(dst) }

// Buffered implements source.Reader.
func (r *reader) Buffered() (int, int64) {
	highestNext := r.p.highestNext.Load()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cur.Rest() + r.nrows, max(r.end, highestNext)
}

// Position implements source.Reader.
func (r *reader) Position() int64 { return r.cur.Position() }

// Close implements source.Reader.
func (r *reader) Close() error {
	r.cancel()
	<-r.done
	r.cur.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.queue {
		if f.Rows != nil {
			f.Rows.Release()
		}
	}
	r.queue, r.bytes, r.nrows = nil, 0, 0
	r.err = fmt.Errorf("the reader is closed: %w", tidemill.ErrUnavailable)
	return nil
}

// warnAfter is the number of consecutive failed pulls after which a warning is logged. That many failures take at least
// ten seconds.
const warnAfter = 16

// run pulls messages until the reader is closed or a permanent error occurs.
func (r *reader) run(ctx context.Context, first *storedMessage) {
	defer close(r.done)
	defer r.p.t.s.reading.Add(-1)
	defer r.decoders.Release()
	if first != nil {
		_ = r.decodeAndQueue(ctx, *first) // after a failure, the first pull fetches the message again
	}
	wait := retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}
	var since time.Time // time of the first in a series of refusals by the server
	failures := 0       // number of consecutive failed pulls
	for {
		before, began := r.nextSeq, time.Now()
		var err error
		if r.segment == nil {
			err = r.pull(ctx)
		} else {
			err = r.queueSegment(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		if err == nil || errors.Is(err, errAtSegment) {
			since, failures = time.Time{}, 0
			wait.Reset()
			continue
		}
		// A refusal may be temporary, for example while a dead process's consumer still counts toward the limit.
		switch {
		case r.nextSeq != before || isTransient(err) || r.segment != nil:
			since = time.Time{}
		case since.IsZero():
			since = time.Now()
		}
		if isPermanentPullError(err) || !since.IsZero() && time.Since(since) > 3*r.p.t.s.cfg.AttemptTimeout {
			r.mu.Lock()
			r.err = err
			r.mu.Unlock()
			notifyNonBlocking(r.wake)
			return
		}
		if r.nextSeq != before {
			wait.Reset()
		}
		failures++
		if r.nextSeq != before || time.Since(began) > pullExpiry {
			failures = 0
		}
		if failures == warnAfter {
			r.p.t.s.cfg.Logger.Warn("a partition cannot be read; retrying", "partition", r.p.String(), "err", err)
		}
		r.p.t.s.cfg.Logger.Debug("reader starts over", "partition", r.p.String(), "sequence", r.nextSeq, "err", err)
		if !wait.Wait(ctx) {
			return
		}
	}
}

// isPermanentPullError reports whether err is permanent, so that retrying the pull cannot help.
func isPermanentPullError(err error) bool {
	return errors.Is(err, tidemill.ErrCorrupt) || errors.Is(err, tidemill.ErrNotFound) ||
		errors.Is(err, tidemill.ErrInvalid) || errors.Is(err, nats.ErrConnectionClosed) || errors.Is(err, tidemill.ErrDenied)
}

// handleMessage checks, decodes and queues one message. write is the value of its source.WriteHeader.
func (r *reader) handleMessage(ctx context.Context, seq uint64, at time.Time, write string, payload *memory.Buffer) error {
	if seq < r.nextSeq {
		return nil // duplicate delivery
	}
	data := payload.Bytes()
	f, err := frame.Parse(data)
	if err != nil {
		r.nextSeq = seq + 1
		if first, next, ok := frame.OffsetsOfCorruptFrame(data); ok && first == r.expect {
			r.queueLostRows(next, fmt.Sprintf("%v sequence %d: %v", r.p, seq, err))
		} else {
			r.p.t.s.cfg.Logger.Warn("skipped a message that is not in Tidemill's format", "partition", r.p.String(), "sequence", seq, "err", err)
		}
		return nil
	}
	if f.First > r.expect {
		if err := r.handleOffsetGap(ctx, seq, f.First); err != nil {
			return err
		}
	}
	f.Owner = payload
	return r.decodeAndQueue(ctx, storedMessage{Frame: f, seq: seq, time: at, write: write})
}

// arrayOverhead is the approximate memory of an array without values, in bytes.
const arrayOverhead = 256

// decodeAndQueue decodes and queues a valid message that starts at or before r.expect. It leaves the rows of a segment to queueSegment.
func (r *reader) decodeAndQueue(ctx context.Context, m storedMessage) error {
	if m.Reference != nil {
		r.segment, r.nextSeq = &m, m.seq
		return errAtSegment
	}
	size := len(m.write) + len(m.Body)
	if m.Appends != nil { // the arrays of a few rows take much more memory than their compact message
		size += arrayOverhead * r.p.t.schema().NumFields()
	}
	if r.meanMessageBytes == 0 {
		r.meanMessageBytes = size
	}
	r.meanMessageBytes = max(1, r.meanMessageBytes+(size-r.meanMessageBytes)/8)
	r.nextSeq, r.lastMessageRows = m.seq+1, m.Rows
	if m.Next() <= r.expect {
		return nil
	}
	rec, err := r.decoders.Rows(ctx, m.Frame)
	switch {
	case errors.Is(err, tidemill.ErrCorrupt):
		r.queueLostRows(m.Next(), fmt.Sprintf("%v sequence %d: %v", r.p, m.seq, err))
		return nil
	case err != nil:
		r.nextSeq = m.seq
		return err
	}
	piece := rows.RowsOfOneAppend{First: m.First, Rows: rec, Appended: m.time, Write: m.write}
	if slices.ContainsFunc(m.Appends, func(a frame.Append) bool { return a.Write != "" }) {
		for _, a := range m.Appends {
			piece.Parts = append(piece.Parts, rows.PartOfMessage{Rows: a.Rows, Write: a.Write})
		}
	}
	r.queueRows(piece, size)
	return nil
}

// queueRows queues the rows of one message for the caller. They must include the next expected offset, r.expect.
func (r *reader) queueRows(p rows.RowsOfOneAppend, size int) {
	next := p.Next()
	if r.segment == nil {
		r.p.recordLogEnd(r.nextSeq-1, next)
	}
	r.mu.Lock()
	r.queue = append(r.queue, fetchedAppend{p, size})
	r.bytes += size
	r.nrows += int(next - max(r.expect, p.First))
	r.end = max(r.end, next)
	r.mu.Unlock()
	r.expect = next
	notifyNonBlocking(r.wake)
}

// queueLostRows queues a piece that marks the rows from r.expect up to next as lost. The caller receives them as bad records and
// continues after them.
func (r *reader) queueLostRows(next int64, why string) {
	r.p.t.s.cfg.Logger.Warn("rows of the stream are lost", "partition", r.p.String(), "first", r.expect, "next", next, "why", why)
	r.queueRows(rows.RowsOfOneAppend{First: r.expect, Lost: next - r.expect, Why: why}, 0)
}

// checkPurgedRows checks for purged rows. It returns an error if the rows that the reader expects next were purged. The server
// sends no message about that, so an idle reader has to check.
func (r *reader) checkPurgedRows(ctx context.Context) error {
	if r.expect >= r.p.highestNext.Load() {
		return nil
	}
	b, err := r.p.bounds(ctx)
	if err == nil && b.firstOffset > r.expect {
		err = r.p.droppedRowsError(r.expect, b.firstOffset)
	}
	return err
}

// handleOffsetGap handles a gap in the log: message seq starts at offset, beyond the expected one. It returns an error if the
// missing rows were purged or should be fetched again, and otherwise marks them as lost.
func (r *reader) handleOffsetGap(ctx context.Context, seq uint64, offset int64) error {
	b, err := r.p.bounds(ctx)
	if err != nil {
		return err
	}
	if b.firstOffset > r.expect {
		return r.p.droppedRowsError(r.expect, b.firstOffset)
	}
	// The server never returns a message whose checksum does not match. If a second request returns the missing
	// message, it was only lost in transit.
	m, err := r.p.firstMessageFromSeq(ctx, r.nextSeq)
	switch {
	case err != nil && !errors.Is(err, tidemill.ErrCorrupt):
		return err
	case err != nil || m.seq < seq:
		return fmt.Errorf("%v: sequence %d came before %d: %w", r.p, seq, r.nextSeq, tidemill.ErrUnavailable)
	}
	r.queueLostRows(offset, fmt.Sprintf("%v: offsets [%d,%d) are missing from the log, damaged on the server's disk or deleted", r.p, r.expect, offset))
	return nil
}
