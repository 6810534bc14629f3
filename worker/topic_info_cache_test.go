package worker

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// surveyedTopic counts the requests for its metadata. Each reply reports one more row.
type surveyedTopic struct {
	source.Topic
	asked atomic.Int64
	fails bool
}

func (t *surveyedTopic) Info(context.Context) (source.Info, error) {
	n := t.asked.Add(1)
	if t.fails {
		return source.Info{}, tidemill.ErrUnavailable
	}
	return source.Info{Partitions: 1, Next: tidemill.Cut{n}}, nil
}

// A topic is queried once however many partitions start, and again only if a partition needs newer metadata.
func TestSurvey(t *testing.T) {
	s, topic := newTopicInfoCache(), new(surveyedTopic)
	holds := func(next int64) func(*source.Info) bool {
		return func(i *source.Info) bool { return i.Next[0] >= next }
	}
	var all sync.WaitGroup
	for range 100 {
		all.Go(func() {
			if _, err := s.info(t.Context(), "t", topic, holds(1)); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if n := topic.asked.Load(); n != 1 {
		t.Errorf("100 partitions asked %d times", n)
	}
	if info, err := s.info(t.Context(), "t", topic, holds(2)); err != nil || info.Next[0] != 2 {
		t.Errorf("who needs a newer answer got %+v, %v", info, err)
	}
	failing := &surveyedTopic{fails: true}
	for range 2 {
		if _, err := s.info(t.Context(), "other", failing, holds(1)); !errors.Is(err, tidemill.ErrUnavailable) {
			t.Errorf("error %v", err)
		}
	}
	if n := failing.asked.Load(); n != 2 {
		t.Errorf("after a failure it was asked %d times", n)
	}
}
