package follow

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A Part is a set of windowed aggregates that a replica computes from one topic.
type Part struct {
	Plan *windowed.Plan
	// Own is set if the topic is the one that the job trains on. Otherwise it is the one that OpenEventTopic opens.
	Own bool

	spec *tidemill.Spec
}

// SplitWindowPlanByTopic splits the plan of a job by topic. The topic of events has no labels, so windows over the label always read
// the job's own topic. If there are two parts, that one is the second.
func SplitWindowPlanByTopic(s *tidemill.Spec, plan *windowed.Plan) ([]Part, error) {
	if !HasSeparateEventTopic(s) || plan.LabelColumns() == nil {
		return []Part{{plan, !HasSeparateEventTopic(s), s}}, nil
	}
	overLabel, others, err := plan.Split()
	if err != nil {
		return nil, err
	}
	if others == nil {
		return []Part{{overLabel, true, s}}, nil
	}
	return []Part{{others, false, s}, {overLabel, true, s}}, nil
}

// StreamTopics returns the topics of the cluster's stream that the part reads. Topics in Kafka are left out.
func (p Part) StreamTopics() (topics []string) {
	from := &p.spec.Stream
	if !p.Own {
		from = eventTopic(p.spec)
	}
	if from.Kafka == nil {
		topics = append(topics, from.Topic)
	}
	if pipes := p.spec.Stream.Pipes; !p.Own && len(pipes) > 0 {
		topics = append(topics, lookup.Topics(pipes[0].Lookups)...)
	}
	return topics
}

// Open opens the part's topic. cache is as for OpenEventTopic. The caller closes JobTopic.Topic.
func (p Part) Open(ctx context.Context, stream source.Stream, cache *tables.Cache) (*JobTopic, error) {
	if p.Own {
		return Open(ctx, stream, p.spec)
	}
	return OpenEventTopic(ctx, stream, cache, p.spec)
}
