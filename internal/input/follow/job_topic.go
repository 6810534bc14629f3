package follow

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A JobTopic is an open topic as one job reads it, with its bounds and schema at one moment. It is not safe for
// concurrent use.
type JobTopic struct {
	Topic source.Topic
	Info  source.Info

	spec  *tidemill.Spec
	own   bool                    // whether the topic is the one that the job trains on
	kafka bool                    // whether the topic is in Kafka
	route *route.CompiledPipeline // the pipes between the topic and the job's own; nil if there are none

	history *tidemill.History // the topic from which windows continue; nil if there is none
	stream  source.Stream     // the stream in which to open it; nil if it is not known

	probes map[topicPosition]int64 // the event times that Seek has read
}

// NewJobTopic returns the JobTopic of the open topic that a job trains on.
func NewJobTopic(topic source.Topic, info source.Info, s *tidemill.Spec) *JobTopic {
	l := &JobTopic{Topic: topic, Info: info, spec: s, own: true, kafka: s.Stream.Kafka != nil}
	if info.Name == s.Stream.Topic { // a pipe may apply the job's windows to another topic
		l.history = continuedHistory(s)
	}
	return l
}

// Open opens the topic that a job trains on. The caller closes JobTopic.Topic.
func Open(ctx context.Context, stream source.Stream, s *tidemill.Spec) (*JobTopic, error) {
	return openJobTopic(ctx, stream, s, &s.Stream, true)
}

// OpenTopicByName opens a topic by name: the job's own, which may be in Kafka, or another one of the stream. The caller
// closes JobTopic.Topic.
func OpenTopicByName(ctx context.Context, stream source.Stream, s *tidemill.Spec, name string) (*JobTopic, error) {
	if name == s.Stream.Topic {
		return Open(ctx, stream, s)
	}
	return openJobTopic(ctx, stream, withStream(s, tidemill.StreamSpec{Topic: name}), &tidemill.StreamSpec{Topic: name}, false)
}

// HasSeparateEventTopic reports whether replicas compute a job's windows from another topic than the job's own.
func HasSeparateEventTopic(s *tidemill.Spec) bool {
	return len(s.Stream.Pipes) > 0 || s.Stream.Follow != "" && s.Stream.Follow != s.Stream.Topic
}

// OpenEventTopic opens the topic from which replicas compute a job's windows, apart from those over the label. The tables
// that the job's pipes join come from cache, which may be nil. The caller closes JobTopic.Topic.
func OpenEventTopic(ctx context.Context, stream source.Stream, cache *tables.Cache, s *tidemill.Spec) (*JobTopic, error) {
	if !HasSeparateEventTopic(s) {
		return Open(ctx, stream, s)
	}
	pipes := s.Stream.Pipes
	l, err := openJobTopic(ctx, stream, s, eventTopic(s), false)
	if err != nil || len(pipes) == 0 {
		return l, err
	}
	if err = l.joinTables(ctx, stream, cache, pipes[0].Lookups); err == nil {
		l.route, err = route.Compile(pipes, l.Info.Schema)
	}
	if err != nil {
		l.Topic.Close()
		return nil, err
	}
	return l, nil
}

// eventTopic returns the place of the topic that OpenEventTopic opens, if HasSeparateEventTopic is true.
func eventTopic(s *tidemill.Spec) *tidemill.StreamSpec {
	if pipes := s.Stream.Pipes; len(pipes) > 0 {
		return &tidemill.StreamSpec{Topic: pipes[0].Topic, Kafka: pipes[0].Kafka}
	}
	return &tidemill.StreamSpec{Topic: s.Stream.Follow, Kafka: s.Stream.Kafka}
}

// joinTables gives the topic's rows the columns of look-ups.
func (l *JobTopic) joinTables(ctx context.Context, stream source.Stream, cache *tables.Cache, lookups []tidemill.Lookup) error {
	if len(lookups) == 0 {
		return nil
	}
	if cache == nil {
		cache = &tables.Cache{Stream: stream, KeepsAllHistory: true}
	}
	joined, err := tables.Join(ctx, stream, l.Topic, lookups, func() *tables.Set { return cache.Open(lookups) })
	if err != nil {
		return err
	}
	l.Topic = joined
	l.Info.Schema, err = joined.Schema(l.Info.Schema)
	return err
}

func openJobTopic(ctx context.Context, stream source.Stream, s *tidemill.Spec, at *tidemill.StreamSpec, own bool) (*JobTopic, error) {
	topic, err := source.OpenSpecTopic(ctx, stream, at)
	if err != nil {
		return nil, err
	}
	info, err := topic.Info(ctx)
	if err != nil {
		topic.Close()
		return nil, err
	}
	return &JobTopic{Topic: topic, Info: info, spec: s, own: own, kafka: at.Kafka != nil, history: continuedHistory(s), stream: stream}, nil
}

// IsTrainingTopic reports whether the topic is the one that the job trains on.
func (l *JobTopic) IsTrainingTopic() bool { return l.own }

// InKafka reports whether the topic is in Kafka, and not in the cluster's stream.
func (l *JobTopic) InKafka() bool { return l.kafka }

// Schema returns the schema of the rows that a Cursor returns.
func (l *JobTopic) Schema() *arrow.Schema {
	if l.route != nil {
		return l.route.Schema()
	}
	return l.Info.Schema
}

// EventTimeReader returns the reader of the event times in the topic's stored rows, or nil if plan needs none or they are not
// known.
func (l *JobTopic) EventTimeReader(plan *windowed.Plan) *feature.Clock {
	if l.route != nil && plan.Timed() {
		return l.route.EventTimeReader(l.spec.Time, l.Info.Schema)
	}
	return plan.Clock()
}

// UpstreamPipeLookback returns how far the pipes between the topic and the job's own look back in event time.
func (l *JobTopic) UpstreamPipeLookback() time.Duration {
	if l.route != nil {
		return l.route.LookbackDuration()
	}
	return 0
}

// ClampCutToStoredRows returns the cut nearest to c that lies within the rows that the topic holds.
func (l *JobTopic) ClampCutToStoredRows(c tidemill.Cut) tidemill.Cut {
	out := l.Info.First.Clone()
	for p := range min(len(c), len(out)) {
		out[p] = max(out[p], min(c[p], l.Info.Next[p]))
	}
	return out
}

// MoveOffsetsBack returns the offsets that lie about n rows before the given ones, but not before first. Each partition moves
// back by the same fraction of its rows.
func MoveOffsetsBack(first, from tidemill.Cut, n int64) tidemill.Cut {
	out, held := from.Clone(), int64(0)
	for p := range out {
		held += max(0, from[p]-first[p])
	}
	for p := range out {
		if held <= n {
			out[p] = min(out[p], first[p])
		} else {
			out[p] -= int64(float64(max(0, from[p]-first[p])) * float64(n) / float64(held))
		}
	}
	return out
}
