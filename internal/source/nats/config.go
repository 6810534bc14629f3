package nats

import (
	"cmp"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"

	"github.com/tidemill/tidemill/internal/source/rows"
)

// MaxAppendBytes bounds the encoded rows of one append. Split larger row sets with
// rows.Split: a message well under 1 MiB fits every server's default.
const MaxAppendBytes = rows.MaxAppend

// Config of a Stream. The zero value is usable.
type Config struct {
	// MaxPartitionBytes bounds what a partition keeps on disk; at the bound appends are
	// refused with tidemill.ErrFull. 0 means as much as the server's store has left:
	// partitions then reserve it in steps as they fill.
	MaxPartitionBytes int64
	// Replicas is how many servers of a cluster keep each partition; 0 means 3 in a cluster of
	// three or more, else 1.
	Replicas int
	// PrefetchBytes bounds what a reader holds ahead of its caller; 0 means 4 MiB.
	PrefetchBytes int
	// AttemptTimeout is how long one request may take before it is tried again while the
	// caller's context lasts; 0 means 5 s.
	AttemptTimeout time.Duration
	// FullWait is how long an append to a full stream waits for jobs that have yet to train what is
	// there; 0: it is refused at once.
	FullWait time.Duration
	// Rand gives identities and the marks by which an append knows its own message again;
	// nil means math/rand/v2's seeded one.
	Rand func() uint64
	// Mem serves the arrays that reading makes; nil means Go's heap.
	Mem memory.Allocator
	// Logger; nil discards.
	Logger *slog.Logger
}

func (c *Config) validate() error {
	switch {
	case c.MaxPartitionBytes < 0, c.PrefetchBytes < 0, c.AttemptTimeout < 0, c.FullWait < 0, c.Replicas < 0:
		return tidemill.Invalid("a negative limit", "use 0 for the default")
	case c.Replicas > 5:
		return tidemill.Invalid("%d replicas of a topic", "NATS keeps 1 to 5; 3 outlive the loss of a server", c.Replicas)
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
	// maxMessageBytes is more than any message with its subject and headers takes.
	maxMessageBytes = 2 << 20
	// minReserve is the least that a partition is given.
	minReserve = 64 << 10
	// firstReserve and maxStep shape how an unbounded partition grows: doubling, then by steps.
	firstReserve = 16 << 20
	maxStep      = 512 << 20
	// mostReserved is what the partitions of a topic are given together when it is made.
	mostReserved = 1 << 30
)
