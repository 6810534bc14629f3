package node

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/scorer"
)

// scorerLaunchers run the engines that may crash their process. If an isolator is nil, its engines run in this process.
type scorerLaunchers struct{ serving, trainer engine.Isolator }

// createScorerLaunchers creates the isolators if Config.Scorer is set. Serving has its own processes, so that the
// evaluation of candidates does not delay requests.
func (n *Node) createScorerLaunchers(down *closers) {
	if len(n.cfg.Scorer) > 0 {
		n.isolators = scorerLaunchers{serving: n.newScorerLauncher(RoleServing, down), trainer: n.newScorerLauncher(RoleTrainer, down)}
	}
}

func (n *Node) newScorerLauncher(role string, down *closers) engine.Isolator {
	h := scorer.NewHost(scorer.Config{
		Command: n.cfg.Scorer, Memory: n.cfg.ScorerMemory, Logger: n.log,
		Restarted: func(model string) { n.metrics.scorerRestarts.WithLabelValues(model, role).Inc() },
	})
	down.add(h.Close)
	return h
}
