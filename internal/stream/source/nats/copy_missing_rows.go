package nats

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// PartitionDiff describes the rows of a partition that one copy of a stream has and another copy lacks.
type PartitionDiff struct {
	Topic     string           `json:"topic"`
	Partition int              `json:"partition"`
	Offsets   []tidemill.Range `json:"offsets"` // offsets of the rows in the copy that has them
	Rows      int64            `json:"rows"`
	From      time.Time        `json:"from"` // From and To are the append times of the first and the last row
	To        time.Time        `json:"to"`
	Inputs    []string         `json:"inputs,omitempty"` // input IDs (append key prefixes) of the rows, at most 20
}

// RowsMissingFrom lists the rows that s has and the other stream lacks. One of the two streams is a copy of the other, and they
// have diverged since. Derived rows, such as dead letters and the output of pipes, are omitted because jobs recreate
// them.
func (s *Stream) RowsMissingFrom(ctx context.Context, other *Stream) ([]PartitionDiff, error) {
	var all []PartitionDiff
	err := s.forEachMissingAppend(ctx, other, func(p *partition, _ *topic, m storedMessage, missing storedAppend) error {
		if n := len(all); n == 0 || all[n-1].Topic != p.t.name || all[n-1].Partition != p.p {
			all = append(all, PartitionDiff{Topic: p.t.name, Partition: p.p, From: m.time})
		}
		a := &all[len(all)-1]
		a.Rows, a.To = a.Rows+missing.rows.Next-missing.rows.First, m.time
		if n := len(a.Offsets); n > 0 && a.Offsets[n-1].Next == missing.rows.First {
			a.Offsets[n-1].Next = missing.rows.Next
		} else {
			a.Offsets = append(a.Offsets, missing.rows)
		}
		if id := missing.key.Prefix; missing.key.Number >= 0 && !slices.Contains(a.Inputs, id) && len(a.Inputs) < 20 {
			a.Inputs = append(a.Inputs, id)
		}
		return nil
	})
	return all, err
}

// CopyMissingRows copies the rows that s has and the other stream lacks, as listed by Stream.RowsMissingFrom, to the other stream. It
// returns their number. It is idempotent: repeated calls copy each row only once.
func (s *Stream) CopyMissingRows(ctx context.Context, other *Stream) (n int64, err error) {
	s.sharesStoreWith.Store(other) // without a store of its own, s has its segments in the cluster's
	defer s.sharesStoreWith.Store(nil)
	decoders := map[string]frame.TopicDecoder{}
	defer func() {
		for _, d := range decoders {
			d.Release()
		}
	}()
	err = s.forEachMissingAppend(ctx, other, func(p *partition, to *topic, m storedMessage, missing storedAppend) error {
		d, ok := decoders[p.t.name]
		if !ok {
			d = frame.NewTopicDecoder(p.t.schemaByFingerprint, s.cfg.Mem)
			decoders[p.t.name] = d
		}
		if to == nil {
			made, err := other.Create(ctx, p.t.name, len(p.t.partitions()), p.t.schema())
			if err != nil {
				return err
			}
			to = made.(*topic)
		}
		err := to.Evolve(ctx, p.t.schema())
		if err == nil && p.p >= len(to.partitions()) {
			err = to.Grow(ctx, len(p.t.partitions()))
		}
		if err != nil {
			return err
		}
		n += missing.rows.Next - missing.rows.First
		if m.Reference != nil {
			return p.copySegment(ctx, d, m, missing, to)
		}
		all, err := d.Rows(ctx, m.Frame)
		if err != nil {
			return err
		}
		defer all.Release()
		rs := all.NewSlice(missing.rows.First-m.First, missing.rows.Next-m.First)
		defer rs.Release()
		return missing.copyTo(ctx, to, p, rs)
	})
	return n, err
}

// copyTo appends rs, which are the rows of a in p, to the same partition of another topic.
func (a storedAppend) copyTo(ctx context.Context, to *topic, p *partition, rs arrow.RecordBatch) error {
	_, err := source.AppendWithWriteHeader(ctx, to, p.p, rs, a.keyForCopy(p), source.DecodeWriteHeader(a.write, rs.NumRows()))
	return err
}

// copySegment appends the rows of a message's segment in pieces that fit a message. The last one gets the key of the whole append.
func (p *partition) copySegment(ctx context.Context, d frame.TopicDecoder, m storedMessage, whole storedAppend, to *topic) error {
	piece := storedAppend{rows: tidemill.Range{Next: m.First}, key: source.Key{Number: -1}}
	for i, batch := range m.Reference.Contents {
		rec, err := p.decodeBatch(ctx, d, m, i, p.t.s.cfg.Mem)
		if err != nil {
			return err
		}
		pieces := rows.Split(rec, MaxAppendBytes)
		rec.Release()
		for _, rs := range pieces {
			piece.rows, piece.write = tidemill.Range{First: piece.rows.Next, Next: piece.rows.Next + rs.NumRows()}, batch.Write
			if piece.rows.Next == m.Next() {
				piece.key = whole.key
			}
			if err == nil {
				err = piece.copyTo(ctx, to, p, rs)
			}
			rs.Release()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keyForCopy returns the append key for copying the rows to another stream. It is their own key, or a key derived from their
// position if they have none.
func (a storedAppend) keyForCopy(p *partition) string {
	if a.key.Number >= 0 {
		return a.key.StoredString()
	}
	return source.FormatAppendKey(fmt.Sprintf("copy:%s/%d", p.t.identity, p.p), a.rows.First+1)
}

// forEachMissingAppend calls f, in order, with each append that the other stream lacks, and its message. It also passes that
// stream's topic of the same name, or nil if there is none.
func (s *Stream) forEachMissingAppend(ctx context.Context, other *Stream, f func(p *partition, to *topic, m storedMessage, missing storedAppend) error) error {
	names, err := s.Topics(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, deadLetterSuffix) || strings.Contains(name, ".replay-") {
			continue
		}
		opened, err := s.Open(ctx, name)
		if err != nil {
			return err
		}
		own := opened.(*topic)
		var to *topic
		there, err := other.Open(ctx, name)
		switch {
		case err == nil:
			to = there.(*topic)
		case !errors.Is(err, tidemill.ErrNotFound):
			return err
		}
		for i, p := range own.partitions() {
			var q *partition
			if to != nil && i < len(to.partitions()) {
				q = to.partitions()[i]
			}
			if err := p.forEachMissingAppend(ctx, q, func(m storedMessage, a storedAppend) error { return f(p, to, m, a) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// forEachMissingAppend calls f with each append of p that q lacks. q is the same partition in the other stream, or nil if it does not
// exist.
func (p *partition) forEachMissingAppend(ctx context.Context, q *partition, f func(storedMessage, storedAppend) error) error {
	st, err := p.fetchStreamState(ctx)
	if err != nil {
		return err
	}
	from := st.FirstSeq
	if q != nil && p.t.identity == q.t.identity {
		if from, err = p.firstDifferingSeq(ctx, q, st); err != nil {
			return err
		}
	}
	for seq := from; seq <= st.LastSeq; {
		m, err := p.firstMessageFromSeq(ctx, seq)
		if errors.Is(err, errNone) {
			return nil
		}
		seq = max(seq, m.seq) + 1
		if errors.Is(err, tidemill.ErrCorrupt) {
			continue // a corrupt message has no rows to copy
		}
		if err != nil {
			return err
		}
		if strings.HasPrefix(m.Key, "pipe:") {
			continue
		}
		for a := range m.appends() {
			has, err := q.hasAppendKey(ctx, a.keyForCopy(p))
			if err == nil && !has {
				err = f(m, a)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// hasAppendKey reports whether the partition has an append with this key, or with a later key of the same prefix.
func (p *partition) hasAppendKey(ctx context.Context, key string) (bool, error) {
	if p == nil {
		return false, nil
	}
	prefix, number, err := source.SplitAppendKey(key)
	if err != nil {
		return false, err
	}
	last, err := p.readLastAppendKey(ctx, prefix)
	return err == nil && last.number >= number, err
}

// firstDifferingSeq returns the first sequence at which q has a different message from p, or no message. st is the state of p.
// Messages that q has purged from its beginning count as equal.
func (p *partition) firstDifferingSeq(ctx context.Context, q *partition, st jetstream.StreamState) (uint64, error) {
	there, err := q.fetchStreamState(ctx)
	if err != nil {
		return 0, err
	}
	low, high := max(st.FirstSeq, there.FirstSeq), min(st.LastSeq, there.LastSeq)+1
	if low >= high {
		if there.FirstSeq > st.LastSeq {
			return math.MaxInt64, nil // q has already purged all of p's sequences, so nothing differs
		}
		return max(low, 1), nil
	}
	for low < high { // invariant: the logs are equal below low and differ at high
		mid := low + (high-low)/2
		a, aerr := p.firstMessageFromSeq(ctx, mid)
		b, berr := q.firstMessageFromSeq(ctx, mid)
		for _, err := range []error{aerr, berr} {
			if err != nil && !errors.Is(err, tidemill.ErrCorrupt) && !errors.Is(err, errNone) {
				return 0, err
			}
		}
		if a.seq == b.seq && a.Mark == b.Mark && a.First == b.First {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low, nil
}
