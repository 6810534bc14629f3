package kafka

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"time"

	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// MaxAppendBytes is the maximum encoded size of the rows of one append, so that a message fits Kafka's default limit of
// 1 MiB. Split larger batches with rows.Split.
const MaxAppendBytes = rows.MaxAppend

// Config configures a Stream. Spec is required; all other fields have usable zero values.
type Config struct {
	// Spec gives the broker addresses, the security settings and the message format. New reads the files that it names.
	Spec *tidemill.KafkaSpec
	// PrefetchBytes limits how many bytes a reader fetches ahead of its caller; 0 means 8 MiB.
	PrefetchBytes int
	// AttemptTimeout is how long a request is tried before it fails with
	// tidemill.ErrUnavailable; readers and appends then try again. It is also how long a
	// topic must be missing to count as deleted. 0 means 10 s.
	AttemptTimeout time.Duration
	// TransactionTimeout is the longest time that the open transaction of a dead process can block readers. Another
	// append to the partition ends it sooner. 0 means 15 s.
	TransactionTimeout time.Duration
	// Replicas is the replication factor of new topics; 0 means the brokers' default.
	Replicas int
	// Registry is the URL of the schema registry to use if the spec names none. It may be empty.
	Registry string
	// Dial connects to a broker. If it is nil, TCP is used, with TLS if the spec configures it.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Rand generates the random number that each append stores in its message, in order to recognize the message after
	// a lost reply. nil means rand.Uint64 of math/rand/v2.
	Rand func() uint64
	// Mem allocates the arrays that readers create; nil means the Go heap.
	Mem memory.Allocator
	// Logger receives log messages; nil discards them.
	Logger *slog.Logger

	readsOnly bool // whether the stream belongs to an ExternalTopicRouter, which creates no topics
}

func (c *Config) validate() error {
	switch {
	case c.Spec == nil || len(c.Spec.Brokers) == 0:
		return tidemill.Invalid("no Kafka broker is named", "give HOST:PORT of one or more")
	case c.PrefetchBytes < 0, c.AttemptTimeout < 0, c.TransactionTimeout < 0, c.Replicas < 0:
		return tidemill.Invalid("a negative limit", "use 0 for the default")
	}
	c.PrefetchBytes = cmp.Or(c.PrefetchBytes, 8<<20)
	c.AttemptTimeout = cmp.Or(c.AttemptTimeout, 10*time.Second)
	c.TransactionTimeout = cmp.Or(c.TransactionTimeout, 15*time.Second)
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

// messageFormat returns the message format of the topics, which defaults to arrow.
func (c *Config) messageFormat() string {
	if c.Spec.Format == "" {
		return tidemill.KafkaArrow
	}
	return c.Spec.Format
}
