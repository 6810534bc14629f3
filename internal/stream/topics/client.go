package topics

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/topics/topicspb"
)

// Client is a producer's view of a node's stream: it creates, describes, appends to and deletes topics. Its
// source.Topic values cannot read rows or change partitions and retention; those methods return tidemill.ErrDenied.
type Client struct{ node topicspb.TopicsClient }

// NewClient returns a client that uses conn. The caller keeps ownership of conn.
func NewClient(conn grpc.ClientConnInterface) *Client { return &Client{topicspb.NewTopicsClient(conn)} }

// Create implements source.Stream.
func (c *Client) Create(ctx context.Context, name string, partitions int, schema *arrow.Schema) (source.Topic, error) {
	if schema == nil {
		return c.Open(ctx, name)
	}
	b, err := rows.EncodeSchema(schema)
	if err != nil {
		return nil, err
	}
	if _, err := c.node.Create(ctx, &topicspb.Shape{Topic: name, Partitions: int32(partitions), Schema: b}); err != nil {
		return nil, err
	}
	return remoteTopic{c.node, name}, nil
}

// Open implements source.Stream.
func (c *Client) Open(ctx context.Context, name string) (source.Topic, error) {
	t := remoteTopic{c.node, name}
	if _, err := t.Info(ctx); err != nil {
		return nil, err
	}
	return t, nil
}

// Topics implements source.Stream.
func (c *Client) Topics(ctx context.Context) ([]string, error) {
	list, err := c.node.List(ctx, &topicspb.ListRequest{})
	return list.GetTopics(), err
}

// Refusals implements refusals.Reader.
func (c *Client) Refusals(ctx context.Context) (counts []refusals.Count, err error) {
	list, err := c.node.Refusals(ctx, &topicspb.RefusalsRequest{})
	for _, m := range list.GetRefusals() {
		counts = append(counts, refusals.Count{
			Topic: m.GetTopic(), Cause: m.GetCause(), Appends: m.GetAppends(), Rows: m.GetRows(), Last: time.Unix(0, m.GetLastUnixNs()), Reason: m.GetReason(),
		})
	}
	return counts, err
}

// Delete implements source.Stream.
func (c *Client) Delete(ctx context.Context, name string) error {
	_, err := c.node.Delete(ctx, &topicspb.TopicRequest{Topic: name})
	return err
}

// Configure has the node apply settings to a topic.
func (c *Client) Configure(ctx context.Context, name string, s TopicChanges) error {
	m := &topicspb.Settings{Topic: name, Partitions: int32(min(s.Partitions, math.MaxInt32))}
	if k := s.Keep; k != nil {
		m.Retention = &topicspb.Retention{AgeNs: int64(k.Age), Bytes: k.Bytes, Room: k.Room}
	}
	_, err := c.node.Configure(ctx, m)
	return err
}

// Close implements source.Stream.
func (*Client) Close() error { return nil }

// remoteTopic implements source.Topic for a Client.
type remoteTopic struct {
	node topicspb.TopicsClient
	name string
}

func (t remoteTopic) Info(ctx context.Context) (source.Info, error) {
	m, err := t.node.Describe(ctx, &topicspb.TopicRequest{Topic: t.name})
	if err != nil {
		return source.Info{}, err
	}
	info := source.Info{Name: m.GetTopic(), Partitions: int(m.GetPartitions()), Identity: m.GetIdentity(), First: m.GetFirst(), Next: m.GetNext()}
	for _, n := range m.GetFormer() {
		info.Former = append(info.Former, int(n))
	}
	info.Schema, err = rows.DecodeSchema(m.GetSchema())
	return info, err
}

func (t remoteTopic) Evolve(ctx context.Context, schema *arrow.Schema) error {
	b, err := rows.EncodeSchema(schema)
	if err == nil {
		_, err = t.node.Evolve(ctx, &topicspb.Shape{Topic: t.name, Schema: b})
	}
	return err
}

func (t remoteTopic) Append(ctx context.Context, partition int, rec arrow.RecordBatch, key string) (tidemill.Range, error) {
	return t.append(ctx, partition, rec, key, "")
}

// AppendWrite implements source.WriteHeaderAppender. A node of an earlier release stores the rows without w.
func (t remoteTopic) AppendWrite(ctx context.Context, partition int, rec arrow.RecordBatch, key string, w source.Write) (tidemill.Range, error) {
	write, err := source.EncodeWriteHeader(w, rec.NumRows())
	if err != nil {
		return tidemill.Range{}, fmt.Errorf("append to topic %q: %w", t.name, err)
	}
	return t.append(ctx, partition, rec, key, write)
}

func (t remoteTopic) append(ctx context.Context, partition int, rec arrow.RecordBatch, key, write string) (tidemill.Range, error) {
	var b bytes.Buffer
	w := ipc.NewWriter(&b, ipc.WithSchema(rec.Schema()))
	if err := errors.Join(w.Write(rec), w.Close()); err != nil {
		return tidemill.Range{}, fmt.Errorf("encode %d rows: %w", rec.NumRows(), err)
	}
	at, err := t.node.Append(ctx, &topicspb.Batch{Topic: t.name, Partition: int32(partition), Key: key, Rows: b.Bytes(), Write: write})
	return tidemill.Range{First: at.GetFirst(), Next: at.GetNext()}, err
}

func (t remoteTopic) LastKey(ctx context.Context, partition int, prefix string) (string, error) {
	m, err := t.node.LastKey(ctx, &topicspb.KeyRequest{Topic: t.name, Partition: int32(partition), Prefix: prefix})
	return m.GetKey(), err
}

func (t remoteTopic) adminRequiredError(what string) error {
	return fmt.Errorf("%s of topic %q needs a certificate with the role admin: %w", what, t.name, tidemill.ErrDenied)
}

func (t remoteTopic) Grow(context.Context, int) error {
	return t.adminRequiredError("changing the partitions")
}

func (t remoteTopic) Reader(context.Context, int, int64) (source.Reader, error) {
	return nil, t.adminRequiredError("reading the rows")
}

func (t remoteTopic) OffsetAt(context.Context, int, time.Time) (int64, error) {
	return 0, t.adminRequiredError("reading the rows")
}

func (t remoteTopic) Retain(context.Context, string, tidemill.Cut) error {
	return t.adminRequiredError("changing the retention")
}

func (remoteTopic) Close() error { return nil }
