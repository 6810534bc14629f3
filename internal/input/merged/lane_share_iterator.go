package merged

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A LaneShareIterator iterates over the rows that an order.Share selects from a span of the merged log, in the order of that log. It
// is not safe for concurrent use.
type LaneShareIterator struct {
	// Slices lets Next end a batch early, if it can then return rows of one partition without copying them. The
	// values of such a batch, including strings, must not be used after it is released.
	Slices bool
	// Columns selects the columns that the caller reads. A batch that is not copied has all columns.
	Columns rows.Columns

	share order.Share
	parts []partitionCursor
	next  tidemill.Cut // the next offset to read in each partition
	left  int64        // number of offsets in the share that Next has not yet returned
	// These fields hold the LaneShareIterator's position in the span:
	//   - picks: the entries that are not yet started
	//   - partition: the partition of the current entry
	//   - pending: the number of offsets left in the current entry
	//   - inRound: the number of ranks passed in the current round
	picks            order.Picks
	partition        int
	pending, inRound int64

	calls int // the number of calls to Next
	from  []arrow.RecordBatch
	refs  []rows.RowRef
}

// newLaneShareIterator returns a LaneShareIterator that has no batches yet.
func newLaneShareIterator(span order.Span, share order.Share) *LaneShareIterator {
	return &LaneShareIterator{
		share: share, picks: span.Picks, left: share.RowCountInSpan(span),
		parts: make([]partitionCursor, len(span.From)), next: span.From.Clone(),
	}
}

// partitionCursor is the position of a LaneShareIterator in one partition.
type partitionCursor struct {
	batches []tidemill.Batch
	at      int // index of the batch that held the last offset read
	// source is the index of the current batch's rows in LaneShareIterator.from. It is valid only during one call of LaneShareIterator.Next, and
	// the field call holds the number of that call.
	call   int
	source int32
}

// Left returns the number of offsets that Next has yet to yield.
func (v *LaneShareIterator) Left() int64 { return v.left }

// Close releases the rows.
func (v *LaneShareIterator) Close() {
	for _, q := range v.parts {
		for _, b := range q.batches {
			b.Rows.Release()
		}
	}
	v.parts = nil
}

// Next returns the next offsets of the LaneShareIterator's share as a batch. The argument first is the start of the batch's range,
// and most is the maximum number of offsets. Next returns at least one offset. Offsets that hold no row are gaps in the
// batch. mem allocates the rows; nil means the Go heap.
func (v *LaneShareIterator) Next(first, most int64, mem memory.Allocator) (out tidemill.Batch, err error) {
	out.Range = tidemill.Range{First: first, Next: first}
	v.calls, v.from, v.refs = v.calls+1, v.from[:0], v.refs[:0]
	end := first + min(most, v.left)
	for s := v.share; out.Range.Next < end; {
		switch {
		case v.inRound < s.Skip:
			v.skip(s.Skip - v.inRound)
			v.inRound = s.Skip
		case v.inRound >= s.Skip+s.Rows:
			v.skip(s.Every - v.inRound)
			v.inRound = 0
		default:
			if v.pending == 0 {
				v.partition, v.pending, v.picks = v.picks.First()
			}
			n := min(v.pending, end-out.Range.Next)
			if s.Rows < s.Every { // a share of whole rounds has no gaps
				n = min(n, s.Skip+s.Rows-v.inRound)
			}
			q, next := &v.parts[v.partition], v.next[v.partition]
			if v.Slices && out.Range.Next == first && q.sliceNextRows(&out, next, n) {
				n, end = out.Range.Next-first, out.Range.Next
			} else {
				n = v.appendFromPartition(&out, q, next, n)
			}
			v.next[v.partition] += n
			v.pending -= n
			if v.inRound += n; v.inRound >= s.Every {
				v.inRound %= s.Every
			}
		}
	}
	v.left -= end - first
	if out.Rows == nil {
		out.Rows, err = rows.GatherColumns(v.from, v.refs, v.Columns, mem)
	}
	return out, err
}

// skip passes n ranks that belong to other lanes.
func (v *LaneShareIterator) skip(n int64) {
	for n > 0 {
		if v.pending == 0 {
			var passed int64
			v.picks, passed = v.picks.Advance(v.next, n)
			n -= passed
			v.partition, v.pending, v.picks = v.picks.First()
		}
		part := min(n, v.pending)
		v.next[v.partition] += part
		v.pending -= part
		n -= part
	}
}

// sliceRows is the number of consecutive rows of one partition from which they are returned as a batch of their own,
// without a copy.
const sliceRows = 256

// sliceNextRows makes the empty batch out refer to the partition's n rows from offset next, or to fewer if the current batch ends sooner.
// It returns false and changes nothing if that batch has gaps, or if these would be fewer than sliceRows.
func (q *partitionCursor) sliceNextRows(out *tidemill.Batch, next, n int64) bool {
	b := q.batchAt(next)
	if n = min(n, b.Range.Next-next); n < sliceRows || b.Offsets != nil || len(b.Bad) > 0 {
		return false
	}
	from := next - b.Range.First
	out.Rows, out.Appended = b.Rows.NewSlice(from, from+n), b.Appended
	out.Range.Next += n
	return true
}

// batchAt returns the batch that holds the offset next, which must not be below that of the last call.
func (q *partitionCursor) batchAt(next int64) *tidemill.Batch {
	for q.batches[q.at].Range.Next <= next {
		q.at, q.call = q.at+1, 0
	}
	return &q.batches[q.at]
}

// appendFromPartition adds a partition's n offsets from next on to out, or fewer if the current batch ends sooner. It returns the number
// added.
func (v *LaneShareIterator) appendFromPartition(out *tidemill.Batch, q *partitionCursor, next, n int64) int64 {
	b := q.batchAt(next)
	if q.call != v.calls {
		q.call, q.source, v.from = v.calls, int32(len(v.from)), append(v.from, b.Rows)
		if b.Appended.After(out.Appended) {
			out.Appended = b.Appended
		}
	}
	n = min(n, b.Range.Next-next)
	lo, hi, shift := int(next-b.Range.First), int(next+n-b.Range.First), out.Range.Next-next
	if b.Offsets != nil {
		lo, _ = slices.BinarySearch(b.Offsets, next)
		hi, _ = slices.BinarySearch(b.Offsets, next+n)
		bad, _ := slices.BinarySearchFunc(b.Bad, next, func(r tidemill.BadRecord, offset int64) int { return int(r.Offset - offset) })
		for ; bad < len(b.Bad) && b.Bad[bad].Offset < next+n; bad++ {
			out.Bad = append(out.Bad, b.Bad[bad])
			out.Bad[len(out.Bad)-1].Offset += shift
		}
	}
	if int64(hi-lo) < n && out.Offsets == nil { // from the first gap on, the result needs an explicit offset for each row
		out.Offsets = make([]int64, len(v.refs), len(v.refs)+1)
		for i := range out.Offsets {
			out.Offsets[i] = out.Range.First + int64(i)
		}
	}
	for i := lo; i < hi; i++ {
		v.refs = append(v.refs, rows.RowRef{Batch: q.source, Row: int32(i)})
		if out.Offsets != nil {
			out.Offsets = append(out.Offsets, b.Offset(i)+shift)
		}
	}
	out.Range.Next += n
	return n
}
