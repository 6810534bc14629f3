package control

import (
	"context"
	"errors"
	"maps"
	"sync"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// countingStream counts how often each topic is opened. It has every topic except "gone".
type countingStream struct {
	source.Stream

	mu     sync.Mutex
	opened map[string]int
}

func (s *countingStream) Open(_ context.Context, name string) (source.Topic, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened[name]++
	if name == "gone" {
		return nil, tidemill.ErrNotFound
	}
	return namedTopic{name: name}, nil
}

type namedTopic struct {
	source.Topic

	name string
}

func (t namedTopic) Info(context.Context) (source.Info, error) { return source.Info{Name: t.name}, nil }
func (namedTopic) Close() error                                { return nil }

func TestStatusesDescribeEachTopicOnce(t *testing.T) {
	stream := &countingStream{opened: map[string]int{}}
	topics := &topicInfos{stream: stream}
	get := func(s tidemill.StreamSpec) (source.Info, error) {
		return topics.get(t.Context(), &tidemill.Assignment{Spec: tidemill.Spec{Stream: s}}, s.Topic)
	}
	var all sync.WaitGroup
	for range 20 {
		for name, want := range map[string]error{"clicks": nil, "orders": nil, "gone": tidemill.ErrNotFound} {
			all.Go(func() {
				info, err := get(tidemill.StreamSpec{Topic: name})
				if !errors.Is(err, want) || err == nil && info.Name != name {
					t.Errorf("topic %s: got %q, %v", name, info.Name, err)
				}
			})
		}
	}
	all.Wait()
	if want := map[string]int{"clicks": 1, "orders": 1, "gone": 1}; !maps.Equal(stream.opened, want) {
		t.Errorf("the topics were opened %v times, want %v", stream.opened, want)
	}
	// The stream has no Kafka support, so only a wrongly shared description can succeed.
	info, err := get(tidemill.StreamSpec{Topic: "clicks", Kafka: &tidemill.KafkaSpec{}})
	if !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("a topic in Kafka with the name of one in the stream: got %q, %v", info.Name, err)
	}
}
