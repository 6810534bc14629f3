package follow

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/route"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/windowed"
)

// A Log is an open topic as one job reads it, with its bounds and schema at one moment. It is not safe for
// concurrent use.
type Log struct {
	Topic source.Topic
	Info  source.Info

	spec  *tidemill.Spec
	own   bool         // whether the topic is the one that the job trains on
	kafka bool         // whether the topic is in Kafka
	route *route.Route // the pipes between the topic and the job's own; nil if there are none

	probes map[logPosition]int64 // the event times that Seek has read
}

// NewLog returns the Log of the open topic that a job trains on.
func NewLog(topic source.Topic, info source.Info, s *tidemill.Spec) *Log {
	return &Log{Topic: topic, Info: info, spec: s, own: true, kafka: s.Stream.Kafka != nil}
}

// Open opens the topic that a job trains on. The caller closes Log.Topic.
func Open(ctx context.Context, stream source.Stream, s *tidemill.Spec) (*Log, error) {
	return open(ctx, stream, s, &s.Stream, true)
}

// OpenTopicByName opens a topic by name: the job's own, which may be in Kafka, or another one of the stream. The caller
// closes Log.Topic.
func OpenTopicByName(ctx context.Context, stream source.Stream, s *tidemill.Spec, name string) (*Log, error) {
	if name == s.Stream.Topic {
		return Open(ctx, stream, s)
	}
	return open(ctx, stream, s, &tidemill.StreamSpec{Topic: name}, false)
}

// HasSeparateEventTopic reports whether replicas compute a job's windows from another topic than the job's own.
func HasSeparateEventTopic(s *tidemill.Spec) bool {
	return len(s.Stream.Pipes) > 0 || s.Stream.Follow != "" && s.Stream.Follow != s.Stream.Topic
}

// OpenEventTopic opens the topic from which replicas compute a job's windows, apart from those over the label. The caller
// closes Log.Topic.
func OpenEventTopic(ctx context.Context, stream source.Stream, s *tidemill.Spec) (*Log, error) {
	if !HasSeparateEventTopic(s) {
		return Open(ctx, stream, s)
	}
	pipes := s.Stream.Pipes
	if len(pipes) == 0 {
		return open(ctx, stream, s, &tidemill.StreamSpec{Topic: s.Stream.Follow, Kafka: s.Stream.Kafka}, false)
	}
	l, err := open(ctx, stream, s, &tidemill.StreamSpec{Topic: pipes[0].Topic, Kafka: pipes[0].Kafka}, false)
	if err != nil {
		return nil, err
	}
	if l.route, err = route.Compile(pipes, l.Info.Schema); err != nil {
		l.Topic.Close()
		return nil, err
	}
	return l, nil
}

func open(ctx context.Context, stream source.Stream, s *tidemill.Spec, at *tidemill.StreamSpec, own bool) (*Log, error) {
	topic, err := source.OpenSpec(ctx, stream, at)
	if err != nil {
		return nil, err
	}
	info, err := topic.Info(ctx)
	if err != nil {
		topic.Close()
		return nil, err
	}
	return &Log{Topic: topic, Info: info, spec: s, own: own, kafka: at.Kafka != nil}, nil
}

// IsTrainingTopic reports whether the topic is the one that the job trains on.
func (l *Log) IsTrainingTopic() bool { return l.own }

// InKafka reports whether the topic is in Kafka, and not in the cluster's stream.
func (l *Log) InKafka() bool { return l.kafka }

// Schema returns the schema of the rows that a Cursor returns.
func (l *Log) Schema() *arrow.Schema {
	if l.route != nil {
		return l.route.Schema()
	}
	return l.Info.Schema
}

// EventTimeReader returns the reader of the event times in the topic's stored rows, or nil if plan needs none or they are not
// known.
func (l *Log) EventTimeReader(plan *windowed.Plan) *feature.Clock {
	if l.route != nil && plan.Timed() {
		return l.route.EventTimeReader(l.spec.Time, l.Info.Schema)
	}
	return plan.Clock()
}

// PipeLookback returns how far the pipes between the topic and the job's own look back in event time.
func (l *Log) PipeLookback() time.Duration {
	if l.route != nil {
		return l.route.Lookback()
	}
	return 0
}

// ClampCut returns the cut nearest to c that lies within the rows that the topic holds.
func (l *Log) ClampCut(c tidemill.Cut) tidemill.Cut {
	out := l.Info.First.Clone()
	for p := range min(len(c), len(out)) {
		out[p] = max(out[p], min(c[p], l.Info.Next[p]))
	}
	return out
}

// OffsetsRowsEarlier returns the offsets that lie about n rows before the given ones, but not before first. Each partition moves
// back by the same fraction of its rows.
func OffsetsRowsEarlier(first, from tidemill.Cut, n int64) tidemill.Cut {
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
