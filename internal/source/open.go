package source

import (
	"context"

	"github.com/tidemill/tidemill"
)

// SpecOpener is a Stream that also reaches topics elsewhere, where a job's spec says so.
type SpecOpener interface {
	// OpenSpec opens the topic of a spec, wherever it is. The errors are Open's; what is wrong
	// with how the spec says to get there is tidemill.ErrInvalid.
	OpenSpec(ctx context.Context, spec *tidemill.StreamSpec) (Topic, error)
}

// OpenSpec opens the topic that a job reads: in s, unless the spec says that it is elsewhere.
func OpenSpec(ctx context.Context, s Stream, spec *tidemill.StreamSpec) (Topic, error) {
	if spec.Kafka == nil {
		return s.Open(ctx, spec.Topic)
	}
	if o, ok := s.(SpecOpener); ok {
		return o.OpenSpec(ctx, spec)
	}
	return nil, tidemill.Invalid("topic %q is in Kafka, which this stream does not reach", "leave out stream.kafka", spec.Topic)
}

// A Completer is a Stream that can inspect a topic in Kafka before a job starts.
type Completer interface {
	// Complete returns job.Stream.Kafka with its columns and defaults filled in, and notes for the job's author: fields that are left
	// out, columns without values, records that cannot be read. The result belongs into the stored spec, so that the job keeps its
	// columns when the records' schema changes. If a large sample has no usable row, the error is tidemill.ErrInvalid.
	Complete(ctx context.Context, job *tidemill.Spec) (*tidemill.KafkaSpec, []string, error)
}

// Complete is Completer.Complete for any stream and job. It returns job.Stream.Kafka if there is nothing to complete.
func Complete(ctx context.Context, s Stream, job *tidemill.Spec) (*tidemill.KafkaSpec, []string, error) {
	if c, ok := s.(Completer); ok && job.Stream.Kafka != nil {
		return c.Complete(ctx, job)
	}
	return job.Stream.Kafka, nil, nil
}

// OpenLog opens a topic that a job reads by name: the one of its spec, wherever that is, or else
// one of s, such as the job's dead letters.
func OpenLog(ctx context.Context, s Stream, spec *tidemill.StreamSpec, topic string) (Topic, error) {
	if topic == spec.Topic {
		return OpenSpec(ctx, s, spec)
	}
	return s.Open(ctx, topic)
}
