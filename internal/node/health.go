package node

import "net/http"

// health answers probes on a node without role serving, at the same paths that serving uses. The node is live whenever
// it responds, and ready once its roles have started. Probes have no certificates, so the route is public.
func (n *Node) health(w http.ResponseWriter, r *http.Request) {
	switch r.PathValue("which") {
	case "live":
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
