package control

import (
	"cmp"
	"context"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// topicInfos describes each topic once for a list of statuses, however many jobs read it. A description takes several requests to the
// stream, and costs as much as the rest of a job's status. It is safe for concurrent use.
type topicInfos struct {
	stream source.Stream
	reads  sync.Map // maps a topicKey to the function that returns the topic's description
}

// topicKey identifies a topic. Jobs do not share a topic in Kafka, because each has its own brokers and credentials.
type topicKey struct {
	name  string
	kafka *tidemill.KafkaSpec
}

// get describes one of the topics that a job reads. The first call for a topic asks the stream, and later calls share its result.
func (t *topicInfos) get(ctx context.Context, a *tidemill.Assignment, name string) (source.Info, error) {
	read, _ := t.reads.LoadOrStore(topicKey{name, a.Spec.Stream.Kafka}, sync.OnceValues(func() (source.Info, error) {
		return source.JobTopicInfo(ctx, t.stream, a, name)
	}))
	return read.(func() (source.Info, error))()
}

// check returns the reason why a job's topic cannot be read, or nil.
func (t *topicInfos) check(ctx context.Context, a *tidemill.Assignment) error {
	ctx, cancel := context.WithTimeout(ctx, source.BehindWait)
	defer cancel()
	info, err := t.get(ctx, a, a.Spec.Stream.Topic)
	return cmp.Or(err, info.ReadFailure)
}
