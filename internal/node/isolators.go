package node

import (
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/scorer"
)

// isolators run the engines that may crash their process. If an isolator is nil, its engines run in this process.
type isolators struct{ serving, trainer engine.IsolatedCompiler }

// createIsolators creates the isolators if Config.Scorer is set. Serving uses one process per version, so swapping versions
// swaps processes. The many candidates of a job share one process.
func (n *Node) createIsolators(down *closers) {
	if len(n.cfg.Scorer) > 0 {
		n.isolators = isolators{serving: n.isolator(RoleServing, down), trainer: n.isolator(RoleTrainer, down)}
	}
}

func (n *Node) isolator(role string, down *closers) engine.IsolatedCompiler {
	h := scorer.NewHost(scorer.Config{
		Command: n.cfg.Scorer, Memory: n.cfg.ScorerMemory, Shared: role == RoleTrainer, Logger: n.log,
		Restarted: func(model string) { n.metrics.scorerRestarts.WithLabelValues(model, role).Inc() },
	})
	down.add(h.Close)
	return h
}
