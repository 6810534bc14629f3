package features

import (
	"cmp"
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/ram"
)

// A scratchStream lets a pipe run without changing the cluster. Its local topics are in memory, and the others are only read.
// The maps must not change while the pipe runs.
type scratchStream struct {
	*mem.Stream
	cluster func() (source.Stream, error)
	local   map[string]bool
	aliases map[string]string // the cluster's topic to read in place of each key
}

func newScratchStream(cluster func() (source.Stream, error)) *scratchStream {
	free, _ := ram.AvailableForHeap() // 0 sets no limit
	return &scratchStream{mem.New(mem.Config{MaxBytes: free / 2}), cluster, map[string]bool{}, map[string]string{}}
}

// Create implements source.Stream. The topic drops no row.
func (s *scratchStream) Create(ctx context.Context, name string, partitions int, schema *arrow.Schema) (source.Topic, error) {
	t, err := s.Stream.Create(ctx, name, partitions, schema)
	if err != nil {
		return nil, err
	}
	return scratchTopic{t}, t.Retain(ctx, "features", make(tidemill.Cut, partitions))
}

// Open implements source.Stream.
func (s *scratchStream) Open(ctx context.Context, name string) (_ source.Topic, err error) {
	var from source.Stream = s.Stream
	if !s.local[name] {
		if from, err = s.cluster(); err != nil {
			return nil, err
		}
	}
	t, err := from.Open(ctx, cmp.Or(s.aliases[name], name))
	if err != nil {
		return nil, err
	}
	return scratchTopic{t}, nil
}

// A scratchTopic is a topic of a scratchStream.
type scratchTopic struct{ source.Topic }

// Retain does nothing, because a pipe of the same name may be running in the cluster.
func (scratchTopic) Retain(context.Context, string, tidemill.Cut) error { return nil }

// Append implements source.Topic.
func (t scratchTopic) Append(ctx context.Context, partition int, rows arrow.RecordBatch, key string) (tidemill.Range, error) {
	return t.AppendWrite(ctx, partition, rows, key, source.Write{})
}

// AppendWrite implements source.WriteHeaderAppender. Its caller must not wait for space, which never comes.
func (t scratchTopic) AppendWrite(ctx context.Context, partition int, rows arrow.RecordBatch, key string, w source.Write) (tidemill.Range, error) {
	stored, err := source.AppendWithWriteHeader(ctx, t.Topic, partition, rows, key, w)
	if errors.Is(err, tidemill.ErrFull) {
		err = tidemill.Invalid("the statement's files and result do not fit in half of the free memory", "use fewer rows, or submit it with --until-end")
	}
	return stored, err
}
