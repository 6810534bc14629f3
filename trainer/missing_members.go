package trainer

import "slices"

// reportMissingMembers records, in the job's status and the log, for which role the job has no eligible member and which nodes
// cannot reach each other. If no role is lacking, it reports the given string as the reason why the job is waiting.
func (r *jobRunner) reportMissingMembers(p *eligibleMembers, waits string) {
	switch {
	case len(p.workers) == 0:
		waits = "a node with role worker that can train it"
	case len(p.ps) == 0:
		waits = "a node with role ps that can hold its parameters"
	}
	r.t.mu.Lock()
	was, waited := r.links, r.waits
	r.links, r.waits = p.links, waits
	r.t.mu.Unlock()
	if waits != waited {
		r.activity.increment() // wake the measurement of the lag
	}
	for _, l := range p.links {
		if !slices.Contains(was, l) {
			r.log.Warn("two nodes cannot reach each other; other nodes take over the work that they share", "from", l.From, "to", l.To)
		}
	}
	if len(was) > 0 && len(p.links) == 0 {
		r.log.Info("all nodes of the job reach each other again")
	}
}
