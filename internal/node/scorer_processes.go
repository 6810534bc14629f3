package node

import (
	"fmt"
	"sync"
	"time"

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
		Command: n.cfg.Scorer, Memory: n.cfg.ScorerMemory, Logger: n.log.With("role", role),
		Failed: func(model, reason string) {
			n.metrics.scorerRestarts.WithLabelValues(model, role).Inc()
			n.scorerCrashes.add(model, role, reason, time.Now())
		},
	})
	down.add(h.Close)
	return h
}

// crashReportedFor is how long the crashes of a model's scoring processes remain a problem of its job after the last one.
const crashReportedFor = time.Hour

// scorerCrashes holds the recent crashes of this node's scoring processes. It is safe for concurrent use.
type scorerCrashes struct {
	mu      sync.Mutex
	byModel map[string]modelCrashes
}

// modelCrashes counts the crashes of one model's scoring processes, and describes the last one.
type modelCrashes struct {
	count        int
	role, reason string
	at           time.Time
}

func (c *scorerCrashes) add(model, role, reason string, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byModel == nil {
		c.byModel = map[string]modelCrashes{}
	}
	c.byModel[model] = modelCrashes{count: c.byModel[model].count + 1, role: role, reason: reason, at: now}
}

// describe returns a text for each model that has recent crashes, and forgets the other models.
func (c *scorerCrashes) describe(now time.Time) map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	texts := map[string]string{}
	for model, m := range c.byModel {
		if now.Sub(m.at) > crashReportedFor {
			delete(c.byModel, model)
			continue
		}
		texts[model] = fmt.Sprintf("crash %d was at %s, in role %s: %s", m.count, m.at.UTC().Format(time.RFC3339), m.role, m.reason)
	}
	return texts
}
