package mem

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// topic implements source.Topic. Its fields below the blank line are guarded by s.mu.
type topic struct {
	s        *Stream
	name     string
	identity string

	schema  *arrow.Schema
	fitter  *rows.SchemaConverter
	parts   []*partition
	former  []int // earlier partition counts of the topic, oldest first
	holders map[string]tidemill.Cut
	wake    chan struct{} // closed and replaced when rows arrive, or when the topic is deleted or the stream closed
	dead    error
}

type partition struct {
	pieces      []storedAppend
	first, next int64
	keys        map[string]*idempotencyKeyLog
}

type storedAppend struct {
	rows.RowsOfOneAppend
	size int64
}

// idempotencyKeyLog records the key numbers of one prefix, in increasing order, with the offsets of their appends.
type idempotencyKeyLog struct {
	numbers []int64
	ranges  []tidemill.Range
}

func (t *topic) closeWithError(err error) {
	t.dead = err
	for _, p := range t.parts {
		for _, e := range p.pieces {
			t.s.bytes -= e.size
			e.Rows.Release()
		}
		p.pieces = nil
	}
	close(t.wake)
	t.wake = make(chan struct{})
}

// partitionAt returns partition p, or an error if the topic or the partition does not exist.
func (t *topic) partitionAt(p int) (*partition, error) {
	if t.dead != nil {
		return nil, t.dead
	}
	if err := source.CheckPartitionIndex(t.name, p, len(t.parts)); err != nil {
		return nil, err
	}
	return t.parts[p], nil
}

// Info implements source.Topic.
func (t *topic) Info(ctx context.Context) (source.Info, error) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	if t.dead != nil {
		return source.Info{}, t.dead
	}
	in := source.Info{Name: t.name, Partitions: len(t.parts), Former: slices.Clone(t.former), Identity: t.identity, Schema: t.schema}
	for _, p := range t.parts {
		in.First, in.Next = append(in.First, p.first), append(in.Next, p.next)
	}
	return in, nil
}

// Evolve implements source.Topic.
func (t *topic) Evolve(ctx context.Context, schema *arrow.Schema) error {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	if t.dead != nil {
		return t.dead
	}
	next, err := rows.EvolveSchema(t.schema, schema)
	if err != nil {
		return fmt.Errorf("topic %q: %w", t.name, err)
	}
	if next != t.schema {
		t.schema, t.fitter = next, rows.NewSchemaConverter(next, t.s.cfg.Mem)
	}
	return nil
}

// Grow implements source.Topic.
func (t *topic) Grow(ctx context.Context, partitions int) error {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	if t.dead != nil {
		return t.dead
	}
	if err := source.CheckPartitionGrowth(t.name, len(t.parts), partitions); err != nil || len(t.parts) == partitions {
		return err
	}
	t.former = append(t.former, len(t.parts))
	for len(t.parts) < partitions {
		t.parts = append(t.parts, &partition{keys: make(map[string]*idempotencyKeyLog)})
	}
	return nil
}

// Append implements source.Topic. It retains the rows, which must not change afterwards. An empty batch stores nothing,
// not even its key.
func (t *topic) Append(ctx context.Context, p int, rs arrow.RecordBatch, key string) (tidemill.Range, error) {
	return t.append(p, rs, key, "")
}

// AppendWrite implements source.WriteHeaderAppender.
func (t *topic) AppendWrite(ctx context.Context, p int, rs arrow.RecordBatch, key string, w source.Write) (tidemill.Range, error) {
	write, err := source.EncodeWriteHeader(w, rs.NumRows())
	if err != nil {
		return tidemill.Range{}, fmt.Errorf("append to topic %q: %w", t.name, err)
	}
	return t.append(p, rs, key, write)
}

// append stores rows together with write, which is an encoded source.Write or "".
func (t *topic) append(p int, rs arrow.RecordBatch, key, write string) (tidemill.Range, error) {
	k, err := source.ParseAppendKey(key)
	if err != nil {
		return tidemill.Range{}, err
	}
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	part, err := t.partitionAt(p)
	if err != nil {
		return tidemill.Range{}, err
	}
	if key != "" {
		last := int64(-1)
		if l := part.keys[k.Prefix]; l != nil {
			last = l.numbers[len(l.numbers)-1]
			if i, ok := slices.BinarySearch(l.numbers, k.Number); ok {
				return l.ranges[i], nil
			}
		}
		if k.Number <= last {
			return tidemill.Range{}, k.OutOfOrderError(t.name, p, last)
		}
		if err := k.CheckFollowsLastKey(t.name, p, last); err != nil {
			return tidemill.Range{}, err
		}
	}
	if rs.NumRows() == 0 {
		return tidemill.Range{First: part.next, Next: part.next}, nil
	}
	fit, err := t.fitter.Fit(rs)
	if err != nil {
		return tidemill.Range{}, fmt.Errorf("topic %q: %w", t.name, err)
	}
	if err := rows.CheckUTF8(fit); err != nil {
		fit.Release()
		return tidemill.Range{}, fmt.Errorf("topic %q: %w", t.name, err)
	}
	size := int64(rows.Size(fit) + len(write))
	if limit := t.s.cfg.MaxBytes; limit > 0 && t.s.bytes+size > limit/5*4 {
		t.dropUnneededBatches()
		if t.s.bytes+size > limit {
			fit.Release()
			return tidemill.Range{}, fmt.Errorf("append %d bytes to topic %q: the stream holds %d of %d bytes: %w", size, t.name, t.s.bytes, limit, tidemill.ErrFull)
		}
	}
	r := tidemill.Range{First: part.next, Next: part.next + fit.NumRows()}
	part.pieces = append(part.pieces, storedAppend{rows.RowsOfOneAppend{First: r.First, Rows: fit, Appended: t.s.cfg.Now(), Write: write}, size})
	part.next = r.Next
	t.s.bytes += size
	if key != "" {
		l := part.keys[k.Prefix]
		if l == nil {
			l = &idempotencyKeyLog{}
			part.keys[k.Prefix] = l
		}
		l.numbers, l.ranges = append(l.numbers, k.Number), append(l.ranges, r)
	}
	close(t.wake)
	t.wake = make(chan struct{})
	return r, nil
}

// dropUnneededBatches frees the stored batches of this topic that no retention holder, such as a job, still needs. If the topic has no
// holders, it frees nothing.
func (t *topic) dropUnneededBatches() {
	if len(t.holders) == 0 {
		return
	}
	for i, p := range t.parts {
		floor := p.next
		for _, cut := range t.holders {
			if i < len(cut) {
				floor = min(floor, cut[i])
			} else {
				floor = p.first
			}
		}
		for len(p.pieces) > 0 && p.pieces[0].Next() <= floor {
			t.s.bytes -= p.pieces[0].size
			p.first = p.pieces[0].Next()
			p.pieces[0].Rows.Release()
			p.pieces = p.pieces[1:]
		}
	}
}

// LastKey implements source.Topic.
func (t *topic) LastKey(ctx context.Context, p int, prefix string) (string, error) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	part, err := t.partitionAt(p)
	if err != nil {
		return "", err
	}
	k := part.keys[prefix]
	if k == nil {
		return "", nil
	}
	return source.FormatAppendKey(prefix, k.numbers[len(k.numbers)-1]), nil
}

// Reader implements source.Topic.
func (t *topic) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	part, err := t.partitionAt(p)
	if err != nil {
		return nil, err
	}
	if err := source.CheckOffset(t.name, p, offset, part.first, part.next); err != nil {
		return nil, err
	}
	return &reader{t: t, p: p, cur: rows.NewBatchCursor(p, offset, t.s.cfg.Mem), done: make(chan struct{})}, nil
}

// OffsetAt implements source.Topic.
func (t *topic) OffsetAt(ctx context.Context, p int, at time.Time) (int64, error) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	part, err := t.partitionAt(p)
	if err != nil {
		return 0, err
	}
	for _, e := range part.pieces {
		if !e.Appended.Before(at) {
			return e.First, nil
		}
	}
	return part.next, nil
}

// Retain implements source.Topic.
func (t *topic) Retain(ctx context.Context, holder string, cut tidemill.Cut) error {
	if err := source.CheckName("holder", holder); err != nil {
		return err
	}
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	if t.dead != nil {
		return t.dead
	}
	if cut == nil {
		delete(t.holders, holder)
		return nil
	}
	if err := source.CheckCut(t.name, cut, len(t.parts)); err != nil {
		return err
	}
	for i, p := range t.parts {
		from := int64(0)
		if i < len(cut) {
			from = cut[i]
		}
		if from < p.first {
			return source.DeletedByRetentionError(t.name, i, from, p.first)
		}
	}
	t.holders[holder] = cut.Clone()
	return nil
}

// Close implements source.Topic; the topic lives as long as its stream.
func (t *topic) Close() error { return nil }

// reader implements source.Reader.
type reader struct {
	t    *topic
	p    int
	cur  *rows.BatchCursor
	once sync.Once
	done chan struct{}
}

// Next implements source.Reader.
func (r *reader) Next(ctx context.Context, limit int) (tidemill.Batch, error) {
	for {
		b, wake, err := r.tryRead(limit)
		if err != nil || wake == nil {
			return b, err
		}
		select {
		case <-wake:
		case <-ctx.Done():
			return tidemill.Batch{}, ctx.Err()
		case <-r.done:
			return tidemill.Batch{}, errReaderClosed
		}
	}
}

var errReaderClosed = fmt.Errorf("the reader is closed: %w", tidemill.ErrUnavailable)

// tryRead returns the available rows without blocking. If there are none, it returns a channel to wait on.
func (r *reader) tryRead(limit int) (tidemill.Batch, <-chan struct{}, error) {
	r.t.s.mu.Lock()
	defer r.t.s.mu.Unlock()
	select {
	case <-r.done:
		return tidemill.Batch{}, nil, errReaderClosed
	default:
	}
	if r.t.dead != nil {
		return tidemill.Batch{}, nil, r.t.dead
	}
	part := r.t.parts[r.p]
	if pos := r.cur.Position(); pos < part.first && r.cur.Rest() == 0 {
		return tidemill.Batch{}, nil, source.DeletedByRetentionError(r.t.name, r.p, pos, part.first)
	}
	fetch := func(pos int64) (rows.RowsOfOneAppend, bool) {
		i, found := slices.BinarySearchFunc(part.pieces, pos, func(e storedAppend, pos int64) int {
			switch {
			case e.Next() <= pos:
				return -1
			case e.First > pos:
				return 1
			}
			return 0
		})
		if !found {
			return rows.RowsOfOneAppend{}, false
		}
		part.pieces[i].Rows.Retain()
		return part.pieces[i].RowsOfOneAppend, true
	}
	b, ok, err := r.cur.Next(limit, fetch, func() *arrow.Schema { return r.t.schema })
	if err != nil {
		return b, nil, fmt.Errorf("topic %q partition %d: %w", r.t.name, r.p, err)
	}
	if !ok {
		return b, r.t.wake, nil
	}
	return b, nil, nil
}

// AvoidCopies implements source.CopyAvoidingReader.
func (r *reader) AvoidCopies(rows int) { r.cur.AvoidCopies(rows) }

// AppendStamps implements source.WriteStampReader.
func (r *reader) AppendStamps(dst []source.WriteStamp) []source.WriteStamp {
	return r.cur.AppendStamps(dst)
}

// AppendArrivals implements source.ArrivalReader.
func (r *reader) AppendArrivals(dst []int64) []int64 { return r.cur.AppendArrivals(dst) }

// Buffered implements source.Reader.
func (r *reader) Buffered() (int, int64) {
	r.t.s.mu.Lock()
	defer r.t.s.mu.Unlock()
	next := r.t.parts[r.p].next
	return int(next - r.cur.Position()), next
}

// Position implements source.Reader.
func (r *reader) Position() int64 { return r.cur.Position() }

// Close implements source.Reader.
func (r *reader) Close() error {
	r.once.Do(func() {
		close(r.done)
		r.cur.Close()
	})
	return nil
}
