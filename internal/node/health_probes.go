package node

import (
	"maps"
	"net/http"
	"slices"
)

// serveHealthProbe answers probes on a node without role serving, at the same paths that serving uses. The node is
// ready once its roles have started. Probes have no certificates, so the route is public.
func (n *Node) serveHealthProbe(w http.ResponseWriter, r *http.Request) {
	switch r.PathValue("which") {
	case "live":
		if err := n.checkLiveness(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	case "ready":
		select {
		case <-n.ready:
		default:
			http.Error(w, "the roles of this node have not started: it is waiting for the stream", http.StatusServiceUnavailable)
		}
	default:
		http.NotFound(w, r)
	}
}

// checkLiveness returns an error if the node should be restarted, because its embedded NATS server does not answer.
func (n *Node) checkLiveness() error { return n.watchdog.Load().CheckStalled() }

// modelLoadFailures returns the reasons why this replica cannot load the serving versions of some models, for its session lease.
func (n *Node) modelLoadFailures() map[string]string {
	const mostModels = 20
	if n.serving == nil {
		return nil
	}
	all := n.serving.Troubles()
	for _, model := range slices.Sorted(maps.Keys(all))[min(len(all), mostModels):] {
		delete(all, model)
	}
	return all
}
