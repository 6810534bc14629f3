package node

import (
	"fmt"
	"net/http"
	"net/http/pprof"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/system/ram"
)

// serveProfile handles profileRoute with Go's profiling handlers. It leaves out the command line, which can hold the gossip
// key or the stream's password, and which no profile needs.
func (n *Node) serveProfile(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case profileRoute + "cmdline":
		http.Error(w, "the command line is not served, because it can hold keys", http.StatusNotFound)
	case profileRoute + "heap", profileRoute + "allocs":
		if ram.ResumeAllocationProfile() {
			n.log.Warn("the sampling of allocations had stopped, and has resumed for a memory profile; that profile lacks recent allocations, so fetch another one later and compare the two")
		}
		pprof.Index(w, r)
	case profileRoute + "profile":
		pprof.Profile(w, r)
	case profileRoute + "symbol":
		pprof.Symbol(w, r)
	case profileRoute + "trace":
		pprof.Trace(w, r)
	default:
		pprof.Index(w, r)
	}
}

// mayProfile checks whether the sender of a request may fetch profiles. Settings that open predictions or metrics to
// everyone do not allow that. A node that cannot identify its callers accepts only programs on its own machine.
func (n *Node) mayProfile(r *http.Request, roles []string) error {
	switch {
	case n.access != nil:
		return n.access.Check(r.Context(), access.Profile, "")
	case n.cfg.Security.TLS():
		return n.hasRole(r, roles)
	}
	if reason := n.whyNotLocal(r); reason != "" {
		return fmt.Errorf("profiles need a token, because %s; make one with `tidemill token NAME --may profile` and start the node with --access: %w", reason, tidemill.ErrDenied)
	}
	return nil
}
