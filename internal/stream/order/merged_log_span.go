package order

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"

	"github.com/tidemill/tidemill"
)

// Picks encodes the order of a merged log. Each entry names a partition, and how many of its offsets come next. An
// entry is the varint 2·partition for one offset, or the varint 2·partition + 1 followed by the number of offsets.
// Picks can be concatenated.
type Picks []byte

// Append adds an entry of n offsets, n ≥ 1.
func (p Picks) Append(partition int, n int64) Picks {
	if n == 1 {
		return binary.AppendUvarint(p, uint64(partition)<<1)
	}
	return binary.AppendUvarint(binary.AppendUvarint(p, uint64(partition)<<1|1), uint64(n))
}

// First returns the first entry and the entries after it. n is 0 if p is empty or malformed.
func (p Picks) First() (partition int, n int64, rest Picks) {
	head, size := binary.Uvarint(p)
	if size <= 0 || head > math.MaxInt32 {
		return 0, 0, nil
	}
	p = p[size:]
	if head&1 == 0 {
		return int(head >> 1), 1, p
	}
	count, size := binary.Uvarint(p)
	if size <= 0 || count > math.MaxInt64 {
		return 0, 0, nil
	}
	return int(head >> 1), int64(count), p[size:]
}

// All yields the partition and the number of offsets of each entry.
func (p Picks) All() iter.Seq2[int, int64] {
	return func(yield func(int, int64) bool) {
		for partition, n, rest := p.First(); n > 0 && yield(partition, n); {
			partition, n, rest = rest.First()
		}
	}
}

// Advance passes whole entries of at most the given number of offsets in all, and adds each entry's offsets to its
// partition in at. It returns the remaining entries, and the number of offsets passed.
func (p Picks) Advance(at tidemill.Cut, most int64) (rest Picks, passed int64) {
	for i := 0; ; {
		var partition, size int
		var n int64
		// Entries of small numbers are decoded without a branch on their kind, which would be mispredicted often.
		if i+1 < len(p) && p[i]|p[i+1] < 0x80 {
			counted := int(p[i] & 1)
			partition, n, size = int(p[i]>>1), 1+int64(counted)*(int64(p[i+1])-1), 1+counted
		} else {
			partition, n, rest = p[i:].First()
			size = len(p) - i - len(rest)
		}
		if n == 0 || n > most-passed {
			return p[i:], passed
		}
		at[partition] += n
		passed += n
		i += size
	}
}

// A Span is a section of the merged log. It records the partition and offset at each of the positions [Rank,
// Rank+Rows). Its slices are never changed.
type Span struct {
	Rank, Rows int64
	// From holds the offset of each of the topic's partitions at the start of the span. It has an entry for every
	// partition in Picks.
	From  tidemill.Cut
	Picks Picks
}

// End returns the first position in the merged log after the span.
func (s *Span) End() int64 { return s.Rank + s.Rows }

// CutAt returns the offset that each partition has reached at the given position of the merged log. A position outside
// the span counts as the span's nearer end.
func (s *Span) CutAt(rank int64) tidemill.Cut {
	cut, left := s.From.Clone(), rank-s.Rank
	rest, passed := s.Picks.Advance(cut, left)
	if p, n, _ := rest.First(); n > 0 && passed < left {
		cut[p] += left - passed
	}
	return cut
}

// Locate yields the partition and the offset at each of the given positions of the merged log. The positions must be
// ascending and lie in the span.
func (s *Span) Locate(ranks []int64) iter.Seq2[int, int64] {
	return func(yield func(int, int64) bool) {
		at, rank := s.From.Clone(), s.Rank
		for p, n := range s.Picks.All() {
			for ; len(ranks) > 0 && ranks[0] < rank+n; ranks = ranks[1:] {
				if !yield(p, at[p]+ranks[0]-rank) {
					return
				}
			}
			if len(ranks) == 0 {
				return
			}
			at[p], rank = at[p]+n, rank+n
		}
	}
}

// Encode returns the span as varints: the rank, the length of the cut, its offsets, and then the picks.
func (s *Span) Encode() []byte {
	b := make([]byte, 0, 16+4*len(s.From)+len(s.Picks))
	b = binary.AppendUvarint(b, uint64(s.Rank))
	b = binary.AppendUvarint(b, uint64(len(s.From)))
	for _, offset := range s.From {
		b = binary.AppendUvarint(b, uint64(offset))
	}
	return append(b, s.Picks...)
}

// maxOffset bounds decoded ranks and offsets, so that their sums cannot overflow.
const maxOffset = 1 << 61

// DecodeSpan decodes the result of Encode. The Span shares memory with b. Malformed input gives an error that wraps
// tidemill.ErrCorrupt.
func DecodeSpan(b []byte) (Span, error) {
	ok := true
	number := func(most uint64) int64 {
		v, size := binary.Uvarint(b)
		if ok = ok && size > 0 && v <= most; !ok {
			return 0
		}
		b = b[size:]
		return int64(v)
	}
	s := Span{Rank: number(maxOffset)}
	for range number(uint64(len(b))) {
		s.From = append(s.From, number(maxOffset))
	}
	s.Picks = b
	for rest := s.Picks; ok && len(rest) > 0; {
		p, n, after := rest.First()
		ok = n > 0 && n <= maxOffset-s.Rows && p < len(s.From)
		s.Rows, rest = s.Rows+n, after
	}
	if !ok {
		return Span{}, fmt.Errorf("the recorded order of rows is malformed: %w", tidemill.ErrCorrupt)
	}
	return s, nil
}

// A SpanQueue holds a part of the merged log, and hands it out as spans of any length.
type SpanQueue struct {
	rank, rows int64
	at         tidemill.Cut
	picks      []Picks
	taken      int64 // number of offsets of the first entry that were already handed out
}

// NewSpanQueue returns an empty queue that begins at position rank of the merged log. The argument at holds each
// partition's offset at that position.
func NewSpanQueue(rank int64, at tidemill.Cut) *SpanQueue {
	return &SpanQueue{rank: rank, at: at.Clone()}
}

// Rank returns the position in the merged log of the front of the queue.
func (q *SpanQueue) Rank() int64 { return q.rank }

// Cut returns each partition's offset at the front of the queue.
func (q *SpanQueue) Cut() tidemill.Cut { return q.at.Clone() }

// Rows returns the number of positions of the merged log that the queue holds.
func (q *SpanQueue) Rows() int64 { return q.rows }

// Add appends picks to the queue, without copying them. They may name only partitions that have an entry in q.Cut().
func (q *SpanQueue) Add(picks Picks) {
	for _, n := range picks.All() {
		q.rows += n
	}
	if len(picks) > 0 {
		q.picks = append(q.picks, picks)
	}
}

// Take removes the given number of log positions from the front of the queue and returns them as a span. The number
// must not exceed q.Rows().
func (q *SpanQueue) Take(rows int64) Span {
	s := Span{Rank: q.rank, Rows: rows, From: q.at.Clone()}
	q.rank, q.rows = q.rank+rows, q.rows-rows
	for rows > 0 {
		p, n, rest := q.picks[0].First()
		k := min(n-q.taken, rows)
		s.Picks = s.Picks.Append(p, k)
		q.at[p] += k
		rows -= k
		if q.taken += k; q.taken < n {
			break
		}
		q.taken, q.picks[0] = 0, rest
		if len(rest) == 0 {
			q.picks[0], q.picks = nil, q.picks[1:]
		}
	}
	return s
}
