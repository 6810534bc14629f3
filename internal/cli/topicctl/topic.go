package topicctl

import (
	"context"
	"errors"
	"io"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/topics"
)

// Column is the name and the type of a topic's column.
type Column struct {
	Name string `json:"name"`
	Type string `json:"type"`
}

// Columns lists the columns of a schema.
func Columns(s *arrow.Schema) []Column {
	out := []Column{}
	for _, f := range s.Fields() {
		out = append(out, Column{f.Name, rows.TypeName(f.Type)})
	}
	return out
}

// TopicDescription is the JSON output of the command topic.
type TopicDescription struct {
	Topic      string           `json:"topic"`
	Partitions int              `json:"partitions"`
	Former     []int            `json:"former,omitempty"` // partition counts that the topic had earlier, oldest first
	Identity   string           `json:"identity"`
	First      tidemill.Cut     `json:"first"`
	Next       tidemill.Cut     `json:"next"`
	Schema     []Column         `json:"schema"`
	Keep       *RetentionJSON   `json:"keep,omitempty"`
	Refused    []refusals.Count `json:"refused,omitempty"`
}

// RetentionJSON is the JSON form of source.Keep.
type RetentionJSON struct {
	Age   string `json:"age,omitempty"`
	Bytes int64  `json:"bytes,omitempty"`
	Room  bool   `json:"room,omitempty"`
}

func toRetentionJSON(k source.Keep) *RetentionJSON {
	if k == (source.Keep{}) {
		return nil
	}
	out := &RetentionJSON{Bytes: k.Bytes, Room: k.Room}
	if k.Age > 0 {
		out.Age = k.Age.String()
	}
	return out
}

// Options selects a topic, and the changes to make to it.
type Options struct {
	Name      string
	Change    topics.TopicChanges // settings to change; the zero value changes nothing
	Target    connect.Target
	StreamURL string // URL of the stream to use instead of the target's stream

	// Kafka, if set, names the brokers that have the topic. Registry then overrides the node's schema registry.
	Kafka    *tidemill.KafkaSpec
	Registry string
	// Job, if set, names a job file or a job of the cluster whose Kafka settings are used. "-" stands for Stdin.
	Job   string
	Stdin io.Reader

	Console display.Console
}

// Topic is an open topic.
type Topic struct {
	Info source.Info
	Keep source.Keep // retention settings; zero for a topic in Kafka
	// Refused counts the appends whose rows are not all in the topic, by cause.
	Refused []refusals.Count

	topic source.Topic
	close func()
}

// Open applies o.Change to a topic and opens it. If the cluster's stream has no such topic, Open tries the Kafka topic of that name that a
// job reads. The caller closes the topic.
func Open(ctx context.Context, o Options) (*Topic, error) {
	job, err := specForKafkaTopic(ctx, &o)
	if job == nil && err == nil {
		var t *Topic
		if t, err = configureAndOpenTopic(ctx, &o); !errors.Is(err, tidemill.ErrNotFound) || o.StreamURL != "" {
			return t, err
		}
		job, err = findJobReadingKafkaTopic(ctx, o.Console, &o.Target, o.Name, err)
	}
	if job == nil {
		return nil, err
	}
	if o.Change != (topics.TopicChanges{}) {
		return nil, tidemill.Invalid("topic %q is in Kafka", "change its partitions and retention with Kafka's own tools", o.Name)
	}
	// Start at the latest offset, so that even a topic without a usable row can be shown, with notes on its records.
	job.Stream.From = "latest"
	t := &Topic{}
	if t.topic, t.close, err = o.Target.OpenKafkaTopic(ctx, o.Console, job); err != nil {
		return nil, err
	}
	if t.Info, err = t.topic.Info(ctx); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// configureAndOpenTopic applies o.Change to a topic in the cluster's own stream, and opens the topic.
func configureAndOpenTopic(ctx context.Context, o *Options) (*Topic, error) {
	stream, closeStream, err := o.Target.OpenStream(ctx, o.StreamURL)
	if err != nil {
		return nil, err
	}
	topic, err := stream.Open(ctx, o.Name)
	if errors.Is(err, tidemill.ErrNotFound) { // a topic whose appends were all refused does not exist
		for _, c := range refusalsOfTopic(ctx, stream, o) {
			o.Console.Notef("%s", DescribeRefusal(c))
		}
	}
	if err != nil {
		closeStream()
		return nil, err
	}
	t := &Topic{topic: topic, close: func() { topic.Close(); closeStream() }}
	if o.Change != (topics.TopicChanges{}) {
		err = o.Target.ConfigureTopic(ctx, stream, topic, o.Change)
	}
	if k, ok := stream.(source.StreamWithRetention); ok && err == nil {
		t.Keep, err = k.Keep(ctx, o.Name)
	}
	if err == nil {
		t.Info, err = topic.Info(ctx)
	}
	if err != nil {
		t.Close()
		return nil, err
	}
	t.Refused = refusalsOfTopic(ctx, stream, o)
	return t, nil
}

// Close closes the topic and its connection.
func (t *Topic) Close() { t.close() }

// Describe returns the topic's partitions, offsets, columns, retention and refused appends.
func (t *Topic) Describe() TopicDescription {
	info := &t.Info
	return TopicDescription{
		Topic: info.Name, Partitions: info.Partitions, Former: info.Former, Identity: info.Identity,
		First: info.First, Next: info.Next, Schema: Columns(info.Schema), Keep: toRetentionJSON(t.Keep), Refused: t.Refused,
	}
}
