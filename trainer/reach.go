package trainer

import "slices"

// noteLacks notes, for the job's status and the log, which kind of node its pool lacks and which nodes cannot work together.
// waits is the reason to wait if it lacks no kind.
func (r *run) noteLacks(p *pool, waits string) {
	switch {
	case len(p.workers) == 0:
		waits = "a node with role worker that can train it"
	case len(p.ps) == 0:
		waits = "a node with role ps that can hold its parameters"
	}
	r.t.mu.Lock()
	was := r.links
	r.links, r.waits = p.links, waits
	r.t.mu.Unlock()
	for _, l := range p.links {
		if !slices.Contains(was, l) {
			r.log.Warn("two nodes cannot work together: others take over what they share", "from", l.From, "to", l.To)
		}
	}
	if len(was) > 0 && len(p.links) == 0 {
		r.log.Info("all nodes of the job reach each other again")
	}
}
