package source

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
)

// ExternalTopicOpener is a Stream that can also open external topics, such as a Kafka topic that a job's spec names.
type ExternalTopicOpener interface {
	// OpenSpec opens the topic that spec names, whether local or external. It returns the same errors as Open, and
	// tidemill.ErrInvalid for invalid connection settings.
	OpenSpec(ctx context.Context, spec *tidemill.StreamSpec) (Topic, error)
}

// OpenSpecTopic opens the topic that a job reads. The topic is in s unless the spec places it in Kafka.
func OpenSpecTopic(ctx context.Context, s Stream, spec *tidemill.StreamSpec) (Topic, error) {
	if spec.Kafka == nil {
		return s.Open(ctx, spec.Topic)
	}
	if o, ok := s.(ExternalTopicOpener); ok {
		return o.OpenSpec(ctx, spec)
	}
	return nil, tidemill.Invalid("topic %q is in Kafka, but this stream has no Kafka support", "leave out stream.kafka", spec.Topic)
}

// A KafkaSpecCompleter is a Stream that can inspect a topic in Kafka before a job starts.
type KafkaSpecCompleter interface {
	// Complete returns job.Stream.Kafka with its columns and defaults filled in. It also returns notes for the user
	// about omitted fields, columns without values and unreadable records. The caller should store the result in the
	// spec, so that the job keeps its columns when the records' schema changes. If a large sample has no usable row,
	// the error is tidemill.ErrInvalid.
	Complete(ctx context.Context, job *tidemill.Spec) (*tidemill.KafkaSpec, []string, error)
	// CompleteForPipe is like Complete, with the defaults of a pipe. It leaves Updates and Deletes as they are, accepts any sample, and
	// takes only the top-level fields of simple types from an Avro schema in the spec.
	CompleteForPipe(ctx context.Context, job *tidemill.Spec) (*tidemill.KafkaSpec, []string, error)
}

// CompleteJobKafkaSpec calls s.Complete if s is a KafkaSpecCompleter and the job reads from Kafka. Otherwise it returns job.Stream.Kafka
// unchanged.
func CompleteJobKafkaSpec(ctx context.Context, s Stream, job *tidemill.Spec) (*tidemill.KafkaSpec, []string, error) {
	if c, ok := s.(KafkaSpecCompleter); ok && job.Stream.Kafka != nil {
		return c.Complete(ctx, job)
	}
	return job.Stream.Kafka, nil, nil
}

// CompletePipeKafkaSpec is like CompleteJobKafkaSpec, for the topic that a pipe reads. selected lists the columns that the pipe writes, or
// by which it keys rows. If all is true, it may use other columns too.
func CompletePipeKafkaSpec(ctx context.Context, s Stream, pipe *tidemill.Spec, selected []string, all bool) (*tidemill.KafkaSpec, []string, error) {
	c, ok := s.(KafkaSpecCompleter)
	if !ok || pipe.Stream.Kafka == nil {
		return pipe.Stream.Kafka, nil, nil
	}
	job := tidemill.Spec{Stream: pipe.Stream, Time: pipe.Time, Columns: pipe.Columns, Where: pipe.Where}
	for _, name := range selected {
		if all {
			job.Columns = append(slices.Clip(job.Columns), tidemill.MemorySpec{Inputs: []string{name}})
		} else {
			job.Features = append(job.Features, tidemill.FeatureSpec{Column: name})
		}
	}
	return c.CompleteForPipe(ctx, &job)
}

// KafkaSpecOfOtherTopic returns the settings of k that also apply to other topics: the brokers, the credentials, the format and the
// registry. It leaves out those that describe the records of one topic.
func KafkaSpecOfOtherTopic(k *tidemill.KafkaSpec) *tidemill.KafkaSpec {
	return &tidemill.KafkaSpec{
		Brokers: k.Brokers, TLS: k.TLS, SASL: k.SASL, Format: k.Format, Confluent: k.Confluent, Compacted: k.Compacted,
		Registry: k.Registry, RegistryUser: k.RegistryUser, RegistryPasswordFile: k.RegistryPasswordFile,
	}
}

// OpenJobTopic opens one of a job's topics by name. The topic of the spec may be external. Any other topic, such as the
// dead-letter topic, is opened in s.
func OpenJobTopic(ctx context.Context, s Stream, spec *tidemill.StreamSpec, topic string) (Topic, error) {
	if topic == spec.Topic {
		return OpenSpecTopic(ctx, s, spec)
	}
	return s.Open(ctx, topic)
}
