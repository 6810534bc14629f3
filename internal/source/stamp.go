package source

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// A Stamp records when a row was written. Rows of different partitions are put in order by their stamps.
// A row has the same stamp each time that it is read.
type Stamp struct {
	// Time is in Unix nanoseconds, or 0 if the stream does not know it.
	Time int64
	// Index is the row's number in its Write, and Of is the number of rows in that Write.
	// For a row that belongs to no Write, Index is 0 and Of is OwnTime or AppendTime.
	Index, Of int32
}

// Values of Stamp.Of for rows that belong to no Write.
const (
	// OwnTime marks the timestamp of a Kafka record that holds one row.
	OwnTime = 0
	// AppendTime marks the time at which the stream stored a message of many rows.
	AppendTime = -1
)

// A Write describes consecutive rows of an input that a producer deals to several partitions at once.
// It is stored with each append, so that readers can restore the order of the input.
type Write struct {
	// Time identifies the write, in Unix nanoseconds. It rises from each write of a process to the next.
	Time int64
	// Of is the number of rows in all appends of the write.
	Of int32
	// Index holds, for each row of one append, its number in the write. The numbers rise and lie in [0, Of).
	Index []int32
}

// A WriteAppender is a Topic that can store a Write with an append.
type WriteAppender interface {
	// AppendWrite is Topic.Append for rows that are a part of w.
	AppendWrite(ctx context.Context, partition int, rows arrow.RecordBatch, key string, w Write) (tidemill.Range, error)
}

// A Stamper is a Reader that knows the stamps of its rows.
type Stamper interface {
	// AppendStamps appends one stamp for each row of the batch that Next returned last.
	AppendStamps(dst []Stamp) []Stamp
}
