package topics

import (
	"bytes"
	"context"
	"io"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/topics/topicspb"
)

// openTopic opens the topic that a message names.
func (s *grpcService) openTopic(ctx context.Context, name string) (source.Topic, error) {
	if err := source.CheckName("topic", name); err != nil {
		return nil, err
	}
	return s.stream.Open(ctx, name)
}

func invalidArrowStreamError(err error) error {
	return tidemill.Invalid("the message holds no Arrow IPC stream: %v", "write a schema and record batches", err)
}

// Create implements topicspb.TopicsServer.
func (s *grpcService) Create(ctx context.Context, m *topicspb.Shape) (*topicspb.Shaped, error) {
	schema, err := rows.DecodeSchema(m.GetSchema())
	if err != nil {
		return nil, invalidArrowStreamError(err)
	}
	t, err := s.stream.Create(ctx, m.GetTopic(), int(m.GetPartitions()), schema)
	if err != nil {
		return nil, err
	}
	return &topicspb.Shaped{}, t.Close()
}

// Evolve implements topicspb.TopicsServer.
func (s *grpcService) Evolve(ctx context.Context, m *topicspb.Shape) (*topicspb.Shaped, error) {
	schema, err := rows.DecodeSchema(m.GetSchema())
	if err != nil {
		return nil, invalidArrowStreamError(err)
	}
	t, err := s.openTopic(ctx, m.GetTopic())
	if err != nil {
		return nil, err
	}
	defer t.Close()
	return &topicspb.Shaped{}, t.Evolve(ctx, schema)
}

// Append implements topicspb.TopicsServer.
func (s *grpcService) Append(ctx context.Context, m *topicspb.Batch) (*topicspb.Appended, error) {
	r, err := rows.NewStreamReader(bytes.NewReader(m.GetRows()), maxBytes, nil)
	if err != nil {
		return nil, invalidArrowStreamError(err)
	}
	defer r.Close()
	rec, err := r.Read()
	if err != nil {
		return nil, invalidArrowStreamError(err)
	}
	defer rec.Release()
	switch more, err := r.Read(); {
	case err == nil:
		more.Release()
		return nil, tidemill.Invalid("the append has several record batches", "send one, or call Produce")
	case err != io.EOF: // compare directly, because a wrapped EOF means a truncated batch
		return nil, invalidArrowStreamError(err)
	}
	t, err := s.openTopic(ctx, m.GetTopic())
	if err != nil {
		return nil, err
	}
	defer t.Close()
	at, err := source.AppendWithWriteHeader(ctx, t, int(m.GetPartition()), rec, m.GetKey(), source.DecodeWriteHeader(m.GetWrite(), rec.NumRows()))
	return &topicspb.Appended{First: at.First, Next: at.Next}, err
}

// LastKey implements topicspb.TopicsServer.
func (s *grpcService) LastKey(ctx context.Context, m *topicspb.KeyRequest) (*topicspb.Key, error) {
	t, err := s.openTopic(ctx, m.GetTopic())
	if err != nil {
		return nil, err
	}
	defer t.Close()
	key, err := t.LastKey(ctx, int(m.GetPartition()), m.GetPrefix())
	return &topicspb.Key{Key: key}, err
}
