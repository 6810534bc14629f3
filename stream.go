package tidemill

import (
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// # Stored members of a spec's stream
//
// The spec's stream.pipes lists the pipes that replicas apply to stream.follow (PipeStep). A job from before 0303431 does not have it.
// stream.lookups lists the joined columns (lookup.go) that replicas look up.
//
// stream.history names the topic from which a warm start took a job with windows (History): its identity, and its stream, which is empty if
// the topic could not be read. Windows count that topic's rows before until_ms, or none if the member is absent. With overlaps, the job
// skips the rows of its own topic before that time. cut holds the offsets at which it began to read.

// Range is the half-open interval [First, Next) of offsets in one partition. The offsets may have gaps, as Kafka's do,
// so Next-First is only an upper bound on the number of rows.
type Range struct {
	First int64 `json:"first"`
	Next  int64 `json:"next"`
}

// Empty reports whether r holds no offset.
func (r Range) Empty() bool { return r.Next <= r.First }

func (r Range) String() string { return fmt.Sprintf("[%d,%d)", r.First, r.Next) }

// Overlaps reports whether r and s share an offset.
func (r Range) Overlaps(s Range) bool { return r.First < s.Next && s.First < r.Next }

// Cut is a position in a topic, with one offset per partition. It covers the rows below these offsets.
type Cut []int64

// Clone returns a copy of c.
func (c Cut) Clone() Cut { return append(Cut(nil), c...) }

// Max returns the component-wise maximum of c and d, as long as the longer of the two.
func (c Cut) Max(d Cut) Cut {
	if len(d) > len(c) {
		c, d = d, c
	}
	m := c.Clone()
	for i, v := range d {
		m[i] = max(m[i], v)
	}
	return m
}

// Rows returns the sum of the cut's offsets. This is the number of rows below the cut if offsets start at zero and have
// no gaps.
func (c Cut) Rows() int64 {
	var n int64
	for _, v := range c {
		n += v
	}
	return n
}

// Covers reports whether offset of partition lies below the cut.
func (c Cut) Covers(partition int, offset int64) bool {
	return partition < len(c) && offset < c[partition]
}

// Batch holds consecutive examples of one partition.
type Batch struct {
	Partition int
	Range     Range
	// Rows holds the examples in offset order; the receiver releases it.
	Rows arrow.RecordBatch
	// Offsets holds the offset of each row, in increasing order. It is nil if every offset in Range has a row; row i is
	// then at Range.First+i. It is empty but not nil if Range holds no row.
	Offsets []int64
	// Bad lists the records in Range that do not match the topic's schema, in offset order. They are not in Rows.
	Bad []BadRecord
	// Appended is when the newest row was acknowledged by the stream.
	Appended time.Time
}

// Offset returns the offset of row i.
func (b Batch) Offset(i int) int64 {
	if b.Offsets != nil {
		return b.Offsets[i]
	}
	return b.Range.First + int64(i)
}

// BadRecord is a record of a stream that cannot be decoded as a row.
type BadRecord struct {
	Offset int64
	Reason string // description and position of the problem, in one clause
	Raw    []byte // the stored bytes; must not be modified
	// Cause is Deleted, Updated, OtherType or Unavailable for a record that is skipped on purpose, and "" for one that
	// cannot be read.
	Cause string
}

// Slice returns the part of b in r, which lies within b.Range. It shares b's rows; the caller
// releases it, and still owns b.
func (b Batch) Slice(r Range) Batch {
	lo, hi := r.First-b.Range.First, r.Next-b.Range.First
	out := b
	out.Range, out.Bad = r, nil
	if b.Offsets != nil {
		from, _ := slices.BinarySearch(b.Offsets, r.First)
		to, _ := slices.BinarySearch(b.Offsets, r.Next)
		lo, hi = int64(from), int64(to)
		out.Offsets = b.Offsets[from:to:to]
	}
	out.Rows = b.Rows.NewSlice(lo, hi)
	for _, bad := range b.Bad {
		if bad.Offset >= r.First && bad.Offset < r.Next {
			out.Bad = append(out.Bad, bad)
		}
	}
	return out
}
