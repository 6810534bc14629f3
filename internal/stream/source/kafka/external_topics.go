package kafka

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// ExternalTopicRouter wraps a stream and also opens the Kafka topics that job specs name. It caches one Stream for each distinct
// KafkaSpec. All other methods go to the wrapped stream.
type ExternalTopicRouter struct {
	source.Stream
	cfg Config

	mu     sync.Mutex
	open   map[string]*Stream // guarded by mu; open Kafka streams, keyed by their KafkaSpec as JSON
	closed bool               // guarded by mu; whether the ExternalTopicRouter has been closed
}

var (
	_ source.ExternalTopicOpener = (*ExternalTopicRouter)(nil)
	_ source.KafkaSpecCompleter  = (*ExternalTopicRouter)(nil)
)

// NewExternalTopicRouter returns a ExternalTopicRouter that wraps the given stream. The caller still owns that stream. cfg.Spec is not used.
func NewExternalTopicRouter(own source.Stream, cfg Config) *ExternalTopicRouter {
	cfg.readsOnly = true
	return &ExternalTopicRouter{Stream: own, cfg: cfg, open: map[string]*Stream{}}
}

// OpenSpec implements source.ExternalTopicOpener.
func (r *ExternalTopicRouter) OpenSpec(ctx context.Context, spec *tidemill.StreamSpec) (source.Topic, error) {
	if spec.Kafka == nil {
		return r.Open(ctx, spec.Topic)
	}
	s, err := r.streamForSpec(spec.Kafka)
	if err != nil {
		return nil, err
	}
	return s.Open(ctx, spec.Topic)
}

func (r *ExternalTopicRouter) streamForSpec(spec *tidemill.KafkaSpec) (*Stream, error) {
	key, err := json.Marshal(spec)
	if err != nil {
		return nil, fmt.Errorf("stream.kafka: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, fmt.Errorf("the stream is closed: %w", tidemill.ErrUnavailable)
	}
	if s := r.open[string(key)]; s != nil {
		return s, nil
	}
	cfg := r.cfg
	own := *spec
	cfg.Spec = &own
	s, err := New(cfg)
	if err != nil {
		return nil, err
	}
	r.open[string(key)] = s
	return s, nil
}

// Close closes the connections to Kafka, but not the wrapped stream.
func (r *ExternalTopicRouter) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	for _, s := range r.open {
		s.Close()
	}
	r.open = nil
	return nil
}
