package connect

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
)

// DefaultSchemaRegistry returns the schema registry of the node in the data directory, or "".
func (p *Target) DefaultSchemaRegistry() string {
	info, _ := p.Info()
	return info.Registry
}

// AddKafkaTopicSupport wraps the cluster's own stream, so that it also opens the Kafka topics of jobs. The argument may be nil
// if only Kafka topics will be opened.
func (p *Target) AddKafkaTopicSupport(own source.Stream) *kafka.ExternalTopicRouter {
	return kafka.NewExternalTopicRouter(own, kafka.Config{Registry: p.DefaultSchemaRegistry()})
}

// OpenKafkaTopic opens a job's topic in Kafka, with the columns that the command submit would infer. It passes any
// notes about the topic's records to the console. The caller calls disconnect to close the connections.
func (p *Target) OpenKafkaTopic(ctx context.Context, con display.Console, job *tidemill.Spec) (t source.Topic, disconnect func(), err error) {
	router, stream := p.AddKafkaTopicSupport(nil), job.Stream
	var notes []string
	if stream.Kafka, notes, err = router.Complete(ctx, job); err == nil {
		t, err = router.OpenSpec(ctx, &stream)
	}
	if err != nil {
		_ = router.Close()
		return nil, nil, err
	}
	for _, note := range notes {
		con.Notef("%s", note)
	}
	return t, func() { _ = router.Close() }, nil
}
