package serving

import (
	"errors"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// readinessAttempts is the number of consecutive transient failures to load a model after which readiness no longer waits
// for that model. With a polling interval of one second, they take 15 s.
const readinessAttempts = 5

// recordLoadAttempt records the result of an attempt to serve a model's champion, and updates readiness. Only the goroutine
// that follows the model calls it.
func (s *Server) recordLoadAttempt(m *servedModel, err error) {
	switch {
	case err == nil:
		m.failures.Store(0)
		return
	case wire.IsTransient(err) && !errors.Is(err, tidemill.ErrFull):
		m.failures.Add(1)
	default:
		m.failures.Store(readinessAttempts)
	}
	s.updateReadiness()
}

// updateReadiness recomputes readiness after a model was discovered, was loaded or has failed to load. If Config.Models is set,
// each of those models needs a version. Otherwise each discovered model that has a champion record needs one. A model that
// cannot be loaded is exempt if another model has a version, so that it does not keep requests away from the other.
func (s *Server) updateReadiness() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ready || !s.scanned {
		return
	}
	var loaded, failed bool
	for _, m := range s.models {
		switch {
		case m.champion.Load() != nil:
			loaded = true
		case m.failures.Load() >= readinessAttempts:
			failed = true
		case len(s.cfg.Models) > 0 || !m.chainRead.Load() || m.awaited.Load():
			return
		}
	}
	if failed && !loaded {
		return
	}
	s.ready = true
	s.setHealth(healthpb.HealthCheckResponse_SERVING)
}
