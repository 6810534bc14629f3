package rows

import (
	"time"

	"github.com/tidemill/tidemill/internal/stream/source"
)

// writeStampTracker records which appends (Piece values) the rows of a batch came from, so that each row's source.WriteStamp can be
// computed. An append's source.Write is decoded only when AppendStamps is called.
type writeStampTracker struct {
	spans []rangeWithinAppend

	// decoded caches the most recently decoded Write, because many small batches may come from one piece. decodedNext
	// is the offset at which that piece ends, or 0 if nothing has been decoded yet.
	decoded     source.Write
	decodedNext int64
}

// rangeWithinAppend identifies a range of rows, [from, to), within one piece. The piece holds the offsets [first, next).
type rangeWithinAppend struct {
	first, next int64
	from, to    int64
	appended    time.Time
	write       string
}

func (s *writeStampTracker) reset() {
	clear(s.spans)
	s.spans = s.spans[:0]
}

// add records that the batch continues with the n rows of p from offset pos on.
func (s *writeStampTracker) add(p RowsOfOneAppend, pos, n int64) {
	parts := p.Parts
	if parts == nil {
		parts = []PartOfMessage{{Rows: p.Next() - p.First, Write: p.Write}}
	}
	first := p.First
	for _, part := range parts {
		from, to := max(0, pos-first), min(part.Rows, pos+n-first)
		if from < to {
			s.spans = append(s.spans, rangeWithinAppend{first: first, next: first + part.Rows, from: from, to: to, appended: p.Appended, write: part.Write})
		}
		first += part.Rows
	}
}

// AppendStamps appends one stamp for each row of the batch that Next returned last.
func (c *BatchCursor) AppendStamps(dst []source.WriteStamp) []source.WriteStamp {
	s := &c.stamps
	for _, sp := range s.spans {
		if s.decodedNext != sp.next {
			s.decoded, s.decodedNext = source.DecodeWriteHeader(sp.write, sp.next-sp.first), sp.next
		}
		if s.decoded.Of == source.Copied {
			dst = append(dst, s.decoded.Stamps[sp.from:sp.to]...)
			continue
		}
		if w := s.decoded; w.Of > 0 {
			for _, index := range w.Index[sp.from:sp.to] {
				dst = append(dst, source.WriteStamp{Time: w.Time, Index: index, Of: w.Of})
			}
			continue
		}
		stamp := source.WriteStamp{Time: UnixNano(sp.appended), Of: source.AppendTime}
		for range sp.to - sp.from {
			dst = append(dst, stamp)
		}
	}
	return dst
}

// AppendArrivals appends the append time of each row of the batch that Next returned last, in Unix milliseconds.
func (c *BatchCursor) AppendArrivals(dst []int64) []int64 {
	for _, sp := range c.stamps.spans {
		for range sp.to - sp.from {
			dst = append(dst, sp.appended.UnixMilli())
		}
	}
	return dst
}

// UnixNano returns t in Unix nanoseconds, for source.Stamp.Time. Times before 1970 give 0, because they stand for an
// unknown time in Go and in Kafka.
func UnixNano(t time.Time) int64 {
	if t.Unix() < 0 {
		return 0
	}
	return t.UnixNano()
}
