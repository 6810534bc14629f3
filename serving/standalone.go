package serving

import (
	"context"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// NewStandalone returns a Server that answers with one version of cfg.Store. It needs the store only until it returns, and answers
// without Run. It reads no topic, so requests must contain the version's windowed aggregates. The caller calls unload after the last
// request.
func NewStandalone(ctx context.Context, cfg Config, model string, number int64) (s *Server, unload func(), err error) {
	cfg.Models = []string{model}
	if s, err = New(cfg); err != nil {
		return nil, nil, err
	}
	s.standalone, s.scanned = true, true
	m, start := s.model(model), s.cfg.Now()
	v, err := s.loadAndVerifyVersion(ctx, m, number)
	if err != nil {
		return nil, nil, err
	}
	s.cfg.Store = nil // lets the garbage collector free an in-memory store
	s.installChampion(m, v, start)
	close(m.started)
	return s, m.clear, nil
}

// errMissingAggregates returns the error for a request that lacks aggregates which the server cannot compute.
func (v *version) errMissingAggregates(place []int) error {
	var names []string
	for c, p := range place {
		if p == 0 && v.columns[c].role == roleMade {
			names = append(names, v.columns[c].name)
		}
	}
	return tidemill.Invalid("windowed aggregates are missing: %s; an exported model has no topic to compute them from",
		"give them as columns, or give the rows to compute them from: predict --replay, replay=True in Python, Model.Replay in Go", jsonread.TruncateForMessage(strings.Join(names, ", ")))
}
