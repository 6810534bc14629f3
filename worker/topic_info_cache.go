package worker

import (
	"context"

	"github.com/tidemill/tidemill/internal/stream/source"
)

// topicInfoCache caches topic metadata for all partitions that start under one assignment. Fetching the metadata takes a
// request per partition. Without the cache, the number of requests would be quadratic in the number of partitions.
type topicInfoCache struct {
	turn  chan struct{} // lock that can be abandoned on cancellation; holds a token while it is free
	known map[string]source.Info
}

func newTopicInfoCache() *topicInfoCache {
	s := &topicInfoCache{turn: make(chan struct{}, 1), known: map[string]source.Info{}}
	s.turn <- struct{}{}
	return s
}

// info returns the metadata of a topic. It uses the cached metadata if the given predicate accepts it, and otherwise
// queries the topic.
func (s *topicInfoCache) info(ctx context.Context, name string, topic source.Topic, suffices func(*source.Info) bool) (source.Info, error) {
	select {
	case <-s.turn:
		defer func() { s.turn <- struct{}{} }()
	case <-ctx.Done():
		return source.Info{}, ctx.Err()
	}
	if info, ok := s.known[name]; ok && suffices(&info) {
		return info, nil
	}
	info, err := topic.Info(ctx)
	if err == nil {
		s.known[name] = info
	}
	return info, err
}
