package nats

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/frame"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// reader implements source.Reader. One goroutine fetches and decodes ahead of the caller,
// within Config.PrefetchBytes, and starts over behind the last message it has whenever the
// connection or the server's consumer is lost.
type reader struct {
	p      *partition
	cancel context.CancelFunc
	done   chan struct{} // closed when the goroutine has ended
	cur    *rows.Cursor  // the caller's
	taken  taken         // the caller's; the piece that cur stands in

	wake chan struct{} // holds one: something was queued, or err was set
	room chan struct{} // holds one: something was taken

	mu    sync.Mutex
	queue []fetched // guarded by mu
	bytes int       // guarded by mu; of queue
	nrows int       // guarded by mu; of queue
	rest  int       // guarded by mu; bytes of the rows that are left in cur
	end   int64     // guarded by mu; the log's end as heard
	err   error     // guarded by mu; why there will be no more

	// Owned by the goroutine.
	nextSeq  uint64
	expect   int64 // the offset that the next message must hold or begin with
	usual    int   // bytes of a message; 0: none has come
	decoders frame.Decoders
}

type fetched struct {
	rows.Piece
	size int
}

// taken is the size of a message.
type taken struct{ bytes, rows int }

func newReader(p *partition, offset int64, seq uint64) *reader {
	// The reader lives until Close, longer than the call that made it.
	ctx, cancel := context.WithCancel(context.Background())
	r := &reader{
		p: p, cancel: cancel, done: make(chan struct{}),
		cur:  rows.NewCursor(p.p, offset, p.t.s.cfg.Mem),
		wake: make(chan struct{}, 1), room: make(chan struct{}, 1),
		end: max(offset, p.heard.Load()), nextSeq: seq, expect: offset,
		decoders: frame.NewDecoders(p.t.schemaOf, p.t.s.cfg.Mem),
	}
	p.t.s.reading.Add(1)
	go r.run(ctx)
	return r
}

func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Next implements source.Reader.
func (r *reader) Next(ctx context.Context, limit int) (tidemill.Batch, error) {
	for {
		b, ok, err := r.cur.Next(limit, r.take, r.p.t.schema)
		if err != nil {
			return b, fmt.Errorf("%v: %w", r.p, err)
		}
		if ok {
			return r.handOut(b)
		}
		r.mu.Lock()
		err, empty := r.err, len(r.queue) == 0
		r.mu.Unlock()
		if !empty {
			continue // queued between the two looks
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

// handOut notes how much is left of the message that b ends in. With many readers one message can exceed a reader's share. The
// last rows of such a message are copied: the caller still holds them when the next message comes, and would keep both in memory.
func (r *reader) handOut(b tidemill.Batch) (tidemill.Batch, error) {
	rest := int(int64(r.taken.bytes) * int64(r.cur.Rest()) / int64(r.taken.rows))
	r.mu.Lock()
	r.rest = rest
	r.mu.Unlock()
	signal(r.room)
	if r.taken.bytes <= r.p.t.s.share() || 2*rest >= r.taken.bytes || 4*b.Rows.NumRows() > int64(r.taken.rows) {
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

// take removes the queue's first piece, which holds pos.
func (r *reader) take(pos int64) (rows.Piece, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		return rows.Piece{}, false
	}
	f := r.queue[0]
	r.queue[0] = fetched{}
	r.queue = r.queue[1:]
	r.bytes -= f.size
	r.rest, r.taken = f.size, taken{f.size, int(max(1, f.Next()-f.First))}
	r.nrows -= int(f.Next() - max(pos, f.First))
	return f.Piece, true
}

// AppendStamps implements source.Stamper.
func (r *reader) AppendStamps(dst []source.Stamp) []source.Stamp { return r.cur.AppendStamps(dst) }

// Buffered implements source.Reader.
func (r *reader) Buffered() (int, int64) {
	heard := r.p.heard.Load()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cur.Rest() + r.nrows, max(r.end, heard)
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

// warnAfter is how many pulls in a row fail before that is logged. They take ten seconds at least.
const warnAfter = 16

// run pulls until the reader is closed or can never go on.
func (r *reader) run(ctx context.Context) {
	defer close(r.done)
	defer r.p.t.s.reading.Add(-1)
	defer r.decoders.Release()
	wait := retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}
	var since time.Time // of the first of several refusals
	failures := 0       // in a row
	for {
		before, began := r.nextSeq, time.Now()
		err := r.pull(ctx)
		if ctx.Err() != nil {
			return
		}
		// What the server refuses may pass, as when a consumer of a process that died still counts.
		switch {
		case r.nextSeq != before || isTransient(err):
			since = time.Time{}
		case since.IsZero():
			since = time.Now()
		}
		if fatal(err) || !since.IsZero() && time.Since(since) > 3*r.p.t.s.cfg.AttemptTimeout {
			r.mu.Lock()
			r.err = err
			r.mu.Unlock()
			signal(r.wake)
			return
		}
		if r.nextSeq != before {
			wait.Reset()
		}
		if failures++; r.nextSeq != before || time.Since(began) > pullExpiry {
			failures = 0
		}
		if failures == warnAfter {
			r.p.t.s.cfg.Logger.Warn("a partition cannot be read; trying on", "partition", r.p.String(), "err", err)
		}
		r.p.t.s.cfg.Logger.Debug("reader starts over", "partition", r.p.String(), "sequence", r.nextSeq, "err", err)
		if !wait.Wait(ctx) {
			return
		}
	}
}

// fatal reports that pulling again cannot help.
func fatal(err error) bool {
	return errors.Is(err, tidemill.ErrCorrupt) || errors.Is(err, tidemill.ErrNotFound) ||
		errors.Is(err, tidemill.ErrInvalid) || errors.Is(err, nats.ErrConnectionClosed) || errors.Is(err, tidemill.ErrDenied)
}

// accept checks, decodes and queues one message. write is the value of its source.WriteHeader.
func (r *reader) accept(ctx context.Context, seq uint64, at time.Time, write string, data []byte) error {
	if seq < r.nextSeq {
		return nil // delivered before
	}
	size := len(write) + len(data)
	if r.usual == 0 {
		r.usual = size
	}
	r.usual = max(1, r.usual+(size-r.usual)/8)
	f, err := frame.Parse(data)
	if err != nil {
		r.nextSeq = seq + 1
		if first, next, ok := frame.Torn(data); ok && first == r.expect {
			r.lose(next, fmt.Sprintf("%v sequence %d: %v", r.p, seq, err))
		} else {
			r.p.t.s.cfg.Logger.Warn("passed over a message that is none of ours", "partition", r.p.String(), "sequence", seq, "err", err)
		}
		return nil
	}
	if f.First > r.expect {
		if err := r.hole(ctx, seq, f.First); err != nil {
			return err
		}
	}
	r.nextSeq = seq + 1
	if f.Next() <= r.expect {
		return nil
	}
	rec, err := r.decoders.Rows(ctx, f)
	switch {
	case errors.Is(err, tidemill.ErrCorrupt):
		r.lose(f.Next(), fmt.Sprintf("%v sequence %d: %v", r.p, seq, err))
		return nil
	case err != nil:
		r.nextSeq = seq
		return err
	}
	r.put(rows.Piece{First: f.First, Rows: rec, Appended: at, Write: write}, size)
	return nil
}

// put queues a piece that holds the offset expected next.
func (r *reader) put(p rows.Piece, size int) {
	next := p.Next()
	r.p.reached(r.nextSeq-1, next)
	r.mu.Lock()
	r.queue = append(r.queue, fetched{p, size})
	r.bytes += size
	r.nrows += int(next - max(r.expect, p.First))
	r.end = max(r.end, next)
	r.mu.Unlock()
	r.expect = next
	signal(r.wake)
}

// lose queues that the rows from the expected one to next are lost: whoever reads puts them aside,
// and goes on behind them.
func (r *reader) lose(next int64, why string) {
	r.p.t.s.cfg.Logger.Warn("rows of the stream are lost", "partition", r.p.String(), "first", r.expect, "next", next, "why", why)
	r.put(rows.Piece{First: r.expect, Lost: next - r.expect, Why: why}, 0)
}

// missing returns an error where the log goes on, and the rows that come next are gone: none will
// come that says so.
func (r *reader) missing(ctx context.Context) error {
	if r.expect >= r.p.heard.Load() {
		return nil
	}
	b, err := r.p.bounds(ctx)
	if err == nil && b.firstOffset > r.expect {
		err = r.p.dropped(r.expect, b.firstOffset)
	}
	return err
}

// hole finds out why the log goes on at offset, with message seq, and not where it should.
func (r *reader) hole(ctx context.Context, seq uint64, offset int64) error {
	b, err := r.p.bounds(ctx)
	if err != nil {
		return err
	}
	if b.firstOffset > r.expect {
		return r.p.dropped(r.expect, b.firstOffset)
	}
	// The server leaves out a message that does not match its checksum, whoever asks. One that it
	// has when it is asked again was lost on the way.
	m, err := r.p.at(ctx, r.nextSeq)
	switch {
	case err != nil && !errors.Is(err, tidemill.ErrCorrupt):
		return err
	case err != nil || m.seq < seq:
		return fmt.Errorf("%v: sequence %d came before %d: %w", r.p, seq, r.nextSeq, tidemill.ErrUnavailable)
	}
	r.lose(offset, fmt.Sprintf("%v: offsets [%d,%d) are missing from the log, damaged on the server's disk or deleted", r.p, r.expect, offset))
	return nil
}
