package nats

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// MaxAppendBytes is the maximum encoded size of the rows of one append. It is well under 1 MiB, the default message
// limit of a server. Split larger batches with rows.Split.
const MaxAppendBytes = rows.MaxAppend

// Config configures a Stream. The zero value is usable.
type Config struct {
	// MaxPartitionBytes limits the size of a partition on disk. At the limit, appends are refused with
	// tidemill.ErrFull. With 0, partitions may use all free space in the server's store, and reserve it in steps as
	// they fill.
	MaxPartitionBytes int64
	// Replicas is the number of servers that store each partition. 0 means 3 in a cluster of three or more servers, and
	// 1 otherwise.
	Replicas int
	// PrefetchBytes limits how many bytes a reader buffers ahead of its caller; 0 means 4 MiB.
	PrefetchBytes int
	// AttemptTimeout is the time limit for one request. A request that times out is retried until the caller's context
	// ends. 0 means 5 s.
	AttemptTimeout time.Duration
	// FullWait is how long an append to a full stream waits for jobs to train on the stored rows, which frees space.
	// With 0 the append is refused at once.
	FullWait time.Duration
	// Incoming is the folder in which the stream's SegmentKeeper finds the files of topic.AppendSegment; "" if this process has none.
	Incoming string
	// AllReadCompact reports whether every process that uses the stream can read compact messages, segments and folded
	// schemas. If so, a topic becomes compact with its next small append that has no key or that of a request, and a long
	// history of schemas is folded with the next change. With nil, only topics that are compact already get such messages.
	AllReadCompact func(context.Context) bool
	// Witness, if set, gets a partition's subject and its end before an append returns. It is set in the embedded server's process.
	Witness func(partition string, end LogEnd)
	// Rand generates topic identities and the random number that each append stores in its message, in order to
	// recognize the message after a lost reply. nil means rand.Uint64 of math/rand/v2.
	Rand func() uint64
	// Mem allocates the arrays that readers create; nil means the Go heap.
	Mem memory.Allocator
	// Logger receives log messages; nil discards them.
	Logger *slog.Logger
}

func (c *Config) validate() error {
	switch {
	case c.MaxPartitionBytes < 0, c.PrefetchBytes < 0, c.AttemptTimeout < 0, c.FullWait < 0, c.Replicas < 0:
		return tidemill.Invalid("a negative limit", "use 0 for the default")
	case c.Replicas > 5:
		return tidemill.Invalid("%d replicas of a topic", "NATS supports 1 to 5; with 3, a topic survives the loss of a server", c.Replicas)
	case c.MaxPartitionBytes > 0 && c.MaxPartitionBytes < minReserve:
		return tidemill.Invalid("a partition of %d bytes", "allow at least 65536", c.MaxPartitionBytes)
	case c.PrefetchBytes > 0 && c.PrefetchBytes < 2*maxMessageBytes:
		return tidemill.Invalid("a prefetch of %d bytes is less than two messages", "allow at least 4194304", c.PrefetchBytes)
	}
	c.PrefetchBytes = cmp.Or(c.PrefetchBytes, 4<<20)
	c.AttemptTimeout = cmp.Or(c.AttemptTimeout, 5*time.Second)
	if c.Rand == nil {
		c.Rand = rand.Uint64
	}
	if c.Mem == nil {
		c.Mem = memory.DefaultAllocator
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}

const (
	// maxMessageBytes is an upper bound on the size of a message, including its subject and headers.
	maxMessageBytes = 2 << 20
	// minReserve is the smallest reservation of a partition, in bytes.
	minReserve = 64 << 10
	// A partition without a size limit first reserves firstReserve bytes. The reservation then doubles as needed, but
	// grows by at most maxStep at a time.
	firstReserve = 16 << 20
	maxStep      = 512 << 20
	// maxTopicReserve limits the total reservation of a new topic's partitions, in bytes.
	maxTopicReserve = 1 << 30
)
