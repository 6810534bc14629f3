// Package source reads and writes streams. A stream holds topics, and each partition of a topic is a replayable log of
// rows addressed by offset. The drivers are in subpackages (mem, nats, kafka), and all pass the conformance suite in
// sourcetest. Package file reads data files.
//
// Readers track their own positions. A driver keeps no consumer state, so a job's offsets are stored only in its
// snapshots.
package source

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// Stream is a collection of topics. It is safe for concurrent use.
type Stream interface {
	// Create makes a topic, or returns the existing one if it has the same number of partitions and a compatible
	// schema. If partitions is 0, a new topic gets one partition and an existing topic may have any number.
	Create(ctx context.Context, topic string, partitions int, schema *arrow.Schema) (Topic, error)
	// Open returns an existing topic. If there is none, the error is tidemill.ErrNotFound and suggests similar names.
	Open(ctx context.Context, topic string) (Topic, error)
	// Topics lists the names of all topics, sorted.
	Topics(ctx context.Context) ([]string, error)
	// Delete removes a topic and its rows.
	Delete(ctx context.Context, topic string) error
	Close() error
}

// Info describes a topic at one moment.
type Info struct {
	Name       string
	Partitions int
	// Former holds the topic's earlier partition counts, oldest first. It is nil if partitions were never added.
	Former []int
	// Identity changes when the topic is deleted and recreated. Restoring a snapshot compares it to detect that case.
	Identity string
	Schema   *arrow.Schema
	// First and Next give the range of stored offsets in each partition: [First, Next).
	First, Next tidemill.Cut
	// ReadFailure is the error that a reader of the topic in this process is retrying, or nil. Only Kafka's readers set it.
	ReadFailure error `json:"-"`
}

// Topic is an open topic. It is safe for concurrent use.
type Topic interface {
	Info(ctx context.Context) (Info, error)
	// Evolve appends nullable columns to the schema and widens the types of existing columns (see rows.CanWiden). It
	// refuses any other change with ErrInvalid.
	Evolve(ctx context.Context, schema *arrow.Schema) error
	// Grow raises the number of partitions. New partitions begin at offset 0. Passing the current number has no effect,
	// and a lower number is refused with ErrInvalid. ErrDenied means that this topic cannot grow. Other handles of the
	// topic, in any process, can use the new partitions once their Info has reported them.
	Grow(ctx context.Context, partitions int) error
	// Append atomically adds rows to a partition and returns their offsets once they are durable. If the storage is
	// full, it returns ErrFull.
	//
	// A non-empty key makes the append idempotent: repeating the key, at any time, adds nothing and returns the first
	// call's range. A key has the form PREFIX/NUMBER, split at the last '/'. The decimal numbers must increase within a
	// prefix. Keys under RequestPrefix are remembered only for a limited time.
	//
	// The form PREFIX/AFTER..NUMBER is the same key as PREFIX/NUMBER, but makes the append conditional. It fails with
	// ErrConflict unless the prefix's last key has the number AFTER; a prefix without keys counts as 0. This prevents
	// duplicates when several producers split the same input into different batches.
	Append(ctx context.Context, partition int, rows arrow.RecordBatch, key string) (tidemill.Range, error)
	// LastKey returns the last key appended to a partition under prefix, or "".
	LastKey(ctx context.Context, partition int, prefix string) (string, error)
	// Reader returns a reader of the partition that starts at offset. The offset must lie in [Info.First, Info.Next].
	Reader(ctx context.Context, partition int, offset int64) (Reader, error)
	// OffsetAt returns the first offset appended at or after t.
	OffsetAt(ctx context.Context, partition int, t time.Time) (int64, error)
	// Retain records that the named holder, such as a job, no longer needs the rows below cut. Rows that any holder
	// still needs are never dropped. A nil cut removes the holder. If cut has fewer entries than the topic has
	// partitions, the holder needs all rows of the remaining partitions. A holder's first cut is where it starts to read:
	// the rows before it do not count as read.
	Retain(ctx context.Context, holder string, cut tidemill.Cut) error
	Close() error
}

// A CopyAvoidingReader is a Reader that can return shorter batches instead of joining the rows of several appends.
type CopyAvoidingReader interface {
	// AvoidCopies makes each later batch end with its first append that adds at least the given number of rows.
	AvoidCopies(rows int)
}

// A PrefetchingReader is a Reader that fetches rows ahead of its caller, and can use hints to do less work.
type PrefetchingReader interface {
	// ReuseBuffers lets the reader fetch rows into the memory of released batches.
	ReuseBuffers()
	// LimitPrefetch stops the fetching at an offset. Next may wait forever unless the limit is above Position.
	LimitPrefetch(next int64)
}

// AllowReuse declares that the caller uses no value of a batch from r, not even a string, after the batch is released.
// Later rows may then overwrite it.
func AllowReuse(r Reader) {
	if prefetcher, ok := r.(PrefetchingReader); ok {
		prefetcher.ReuseBuffers()
	}
}

// Reader reads one partition in order. It is not safe for concurrent use. To read a range of offsets, use Scan.
type Reader interface {
	// Next returns the next batch, with at most max rows. If no rows are available, it waits until some arrive or ctx
	// ends. Each batch begins where the previous one ended, and its range is never empty. A batch has no rows only if
	// its range consists of offset gaps or records that are not rows. The batch has the newest schema known at the time
	// of reading; columns that were added later are null in older rows.
	Next(ctx context.Context, max int) (tidemill.Batch, error)
	// Buffered returns the number of rows that Next can return without waiting, and the last known end of the
	// partition. Both values come from local state. The end is the offset that the next appended row will get, so
	// Position() == end at the end of the log.
	Buffered() (rows int, end int64)
	// Position returns the offset of the next row that Next will return.
	Position() int64
	Close() error
}
