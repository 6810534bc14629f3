package source

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// A WriteStamp records when a row was written. Stamps determine the order of rows from different partitions. A row has the
// same stamp each time it is read.
type WriteStamp struct {
	// Time is the time of writing in Unix nanoseconds, or 0 if it is unknown.
	Time int64
	// Index is the row's position among the rows that a producer wrote at once (see Write), and the field Of is the
	// number of those rows. For a row that was stored without a Write, Of is one of the constants below.
	Index, Of int32
}

// Values of the field WriteStamp.Of for rows that were stored without a Write. They say where WriteStamp.Time comes from.
const (
	// OwnTime means that WriteStamp.Time is the timestamp of a Kafka record that holds only this row.
	OwnTime = 0
	// AppendTime means that WriteStamp.Time is the time at which the stream stored a message of many rows.
	AppendTime = -1
	// Copied means that a pipe has copied the stamp with its Index. The other rows of its write may never follow.
	Copied = -2
)

// A Write describes consecutive rows of an input that a producer distributes over several partitions at once. It is
// stored with each append, so that readers can restore the order of the input.
type Write struct {
	// Time identifies the write, in Unix nanoseconds. It increases with each write of a process.
	Time int64
	// Of is the total number of rows that were written together, across all partitions.
	Of int32
	// Index holds, for each row of one append, its position among all rows that were written together. The positions
	// increase and lie in [0, Of).
	Index []int32
	// Stamps replaces Time and Index if Of is Copied. It holds the stamp of each row of one append.
	Stamps []WriteStamp
}

// CopiedWrite returns the Write that gives rows the stamps which they have in another topic. It is zero if these order no row.
func CopiedWrite(stamps []WriteStamp) Write {
	if !slices.ContainsFunc(stamps, func(s WriteStamp) bool { return s.Of != AppendTime }) {
		return Write{}
	}
	return Write{Of: Copied, Stamps: stamps}
}

// A WriteHeaderAppender is a Topic that can store a Write with an append.
type WriteHeaderAppender interface {
	// AppendWrite is like Topic.Append, but also records that the rows are part of w.
	AppendWrite(ctx context.Context, partition int, rows arrow.RecordBatch, key string, w Write) (tidemill.Range, error)
}

// A WriteStampReader is a Reader that can return the stamps of its rows.
type WriteStampReader interface {
	// AppendStamps appends one stamp for each row of the batch that Next returned last.
	AppendStamps(dst []WriteStamp) []WriteStamp
}

// AppendStamps appends the stamps of the batch that r has returned last, if r has stamps.
func AppendStamps(dst []WriteStamp, r Reader) []WriteStamp {
	if r, ok := r.(WriteStampReader); ok {
		return r.AppendStamps(dst)
	}
	return dst
}

// An ArrivalReader is a Reader that can return the time at which each row was appended. For a record in Kafka that is its timestamp.
type ArrivalReader interface {
	// AppendArrivals appends one time, in Unix milliseconds, for each row of the batch that Next returned last.
	AppendArrivals(dst []int64) []int64
}

// Arrivals returns the append time of each row of b, the batch that r has returned last.
func Arrivals(r Reader, b tidemill.Batch) []int64 {
	n := int(b.Rows.NumRows())
	if r, ok := r.(ArrivalReader); ok {
		return r.AppendArrivals(make([]int64, 0, n))
	}
	return slices.Repeat([]int64{b.Appended.UnixMilli()}, n)
}
