package topics

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/topics/topicspb"
)

// maxBytes limits the size of the rows in one message, both as sent and after decoding.
const maxBytes = 64 << 20

// Register serves a stream over gRPC. r must be a server from internal/net/rpc, which maps errors to status codes and
// authorizes callers. checkUnused returns an error for a topic that must not be deleted.
func Register(r grpc.ServiceRegistrar, s source.Stream, checkUnused func(ctx context.Context, topic string) error) {
	topicspb.RegisterTopicsServer(r, &grpcService{stream: s, checkUnused: checkUnused})
}

// grpcService implements the Topics service by calling a source.Stream.
type grpcService struct {
	topicspb.UnimplementedTopicsServer
	stream      source.Stream
	checkUnused func(ctx context.Context, topic string) error
}

// List implements topicspb.TopicsServer.
func (s *grpcService) List(ctx context.Context, _ *topicspb.ListRequest) (*topicspb.TopicList, error) {
	all, err := s.stream.Topics(ctx)
	return &topicspb.TopicList{Topics: all}, err
}

// Describe implements topicspb.TopicsServer.
func (s *grpcService) Describe(ctx context.Context, m *topicspb.TopicRequest) (*topicspb.Topic, error) {
	t, err := s.openTopic(ctx, m.GetTopic())
	if err != nil {
		return nil, err
	}
	defer t.Close()
	info, err := t.Info(ctx)
	if err != nil {
		return nil, err
	}
	schema, err := rows.EncodeSchema(info.Schema)
	var former []int32
	for _, n := range info.Former {
		former = append(former, int32(n))
	}
	return &topicspb.Topic{Topic: info.Name, Former: former, Partitions: int32(info.Partitions), Identity: info.Identity, Schema: schema, First: info.First, Next: info.Next}, err
}

// Refusals implements topicspb.TopicsServer.
func (s *grpcService) Refusals(ctx context.Context, _ *topicspb.RefusalsRequest) (*topicspb.RefusalList, error) {
	counts, err := refusals.Read(ctx, s.stream)
	list := &topicspb.RefusalList{}
	for _, c := range counts {
		list.Refusals = append(list.Refusals, &topicspb.Refusal{
			Topic: c.Topic, Cause: c.Cause, Appends: c.Appends, Rows: c.Rows, LastUnixNs: c.Last.UnixNano(), Reason: c.Reason,
		})
	}
	return list, err
}

// Delete implements topicspb.TopicsServer.
func (s *grpcService) Delete(ctx context.Context, m *topicspb.TopicRequest) (*topicspb.Deleted, error) {
	if err := source.CheckName("topic", m.GetTopic()); err != nil {
		return nil, err
	}
	if err := s.checkUnused(ctx, m.GetTopic()); err != nil {
		return nil, err
	}
	return &topicspb.Deleted{}, s.stream.Delete(ctx, m.GetTopic())
}

// Configure implements topicspb.TopicsServer.
func (s *grpcService) Configure(ctx context.Context, m *topicspb.Settings) (*topicspb.Configured, error) {
	set := TopicChanges{Partitions: int(m.GetPartitions())}
	if r := m.GetRetention(); r != nil {
		set.Keep = &source.Keep{Age: time.Duration(r.GetAgeNs()), Bytes: r.GetBytes(), Room: r.GetRoom()}
	}
	return &topicspb.Configured{}, set.Apply(ctx, s.stream, m.GetTopic())
}

// Produce implements topicspb.TopicsServer.
func (s *grpcService) Produce(stream grpc.BidiStreamingServer[topicspb.Rows, topicspb.Stored]) error {
	m, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err != nil {
		return err
	}
	in := m.GetInput()
	if in == nil || len(m.GetRows()) > 0 {
		return tidemill.Invalid("the first message names no input, or has rows", "name topic and id first, then send rows")
	}
	feed, err := produce.NewIncrementalAppender(s.stream, produce.Config{Topic: in.GetTopic(), Partitions: int(in.GetPartitions()), KeyColumn: in.GetKey()}, in.GetId(), in.GetFormer())
	if err != nil {
		return err
	}
	defer feed.Close()
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := decodeAndAppend(stream.Context(), feed, m.GetRows()); err != nil {
			return err
		}
		res := feed.Result()
		if err := stream.Send(&topicspb.Stored{Rows: res.Rows, Skipped: res.Skipped, Appends: res.Appends, Next: res.Next}); err != nil {
			return err
		}
	}
}

// decodeAndAppend decodes the Arrow IPC stream in one message, and appends its rows to the topic through feed.
func decodeAndAppend(ctx context.Context, feed *produce.IncrementalAppender, data []byte) error {
	r, err := rows.NewStreamReader(bytes.NewReader(data), maxBytes, nil)
	if err != nil {
		return tidemill.Invalid("the rows are not an Arrow IPC stream: %v", "write a schema and record batches", err)
	}
	defer r.Close()
	if err := feed.Begin(ctx, r.Schema()); err != nil {
		return err
	}
	for {
		rec, err := r.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return tidemill.Invalid("the rows are not an Arrow IPC stream: %v", "write a schema and record batches", err)
		}
		err = feed.Put(ctx, rec)
		rec.Release()
		if err != nil {
			return err
		}
	}
}
