package node

import (
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/serving"
)

// Patterns of the routes that belong neither to the page nor to a prediction protocol.
const (
	metricsRoute = "/metrics"
	healthRoute  = "GET /v2/health/{which}"
	appendRoute  = "/v1/topics/{topic}/rows"
	profileRoute = "/debug/pprof/"
	signInRoute  = "/page/sign-in"
)

// routes returns the node's own HTTP handlers, keyed by their http.ServeMux patterns.
func (n *Node) routes() map[string]http.HandlerFunc {
	all := n.newWebPage().Routes()
	all[metricsRoute] = n.serveMetrics
	all[appendRoute] = n.serveAppend
	all[signInRoute] = n.serveSignIn
	all[profileRoute] = n.serveProfile
	if !n.cfg.hasRole(RoleServing) {
		all[healthRoute] = n.serveHealthProbe
	}
	return all
}

// router returns the handler of the HTTP port. models answers the prediction protocols; it is nil on a node that does not serve.
func (n *Node) router(models http.Handler) http.Handler {
	mux := http.NewServeMux()
	if models != nil {
		mux.Handle("/", models)
	}
	for pattern, h := range n.routes() {
		guarded := n.authorizeRoute(pattern, h)
		switch pattern {
		case "/{$}":
			guarded = rootHandler(guarded, models)
		case appendRoute:
			guarded = n.withCORS(guarded)
		}
		mux.Handle(pattern, guarded)
	}
	return mux
}

// authorizeRoute passes a request to h if the route's callTable entry allows it. It refuses and logs other requests.
func (n *Node) authorizeRoute(pattern string, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := n.authorizeHTTPRequest(r, pattern); err != nil {
			n.auditRefusedHTTPRequest(r, err)
			if pattern == appendRoute {
				n.countRefusedRequest(r, err)
			}
			serving.Refuse(w, err)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// authorizeHTTPRequest checks a request against the callTable entry of its route.
func (n *Node) authorizeHTTPRequest(r *http.Request, pattern string) error {
	e, ok := callTable[routeKey+pattern]
	switch {
	case !ok:
		return fmt.Errorf("%s is not allowed to anyone on this server: %w", pattern, tidemill.ErrDenied)
	case slices.Contains(e.roles, rpc.Anyone):
		return nil
	case e.effect == appends:
		return n.mayAppend(r, e.roles)
	case pattern == profileRoute:
		return n.mayProfile(r, e.roles)
	case n.access != nil:
		return n.access.Check(r.Context(), access.Watch, r.PathValue("model"))
	case n.cfg.OpenPredictions && slices.Equal(e.roles, visitors):
		return nil
	}
	return n.hasRole(r, e.roles)
}

// hasRole returns an error unless the sender of a request has one of roles.
func (n *Node) hasRole(r *http.Request, roles []string) error {
	return rpc.RolePolicy{Plain: !n.cfg.Security.TLS()}.CheckTLS(r.TLS, r.URL.Path, roles)
}

// watchRequestAuthorizer returns a function that reports whether the sender of a request may watch a job, model or topic. Only an
// access file restricts that.
func (n *Node) watchRequestAuthorizer(r *http.Request) func(name string) bool {
	seen := map[string]bool{}
	return func(name string) bool {
		ok, known := seen[name]
		if !known {
			ok = n.access == nil || n.access.Check(r.Context(), access.Watch, name) == nil
			seen[name] = ok
		}
		return ok
	}
}

// serveMetrics serves the metrics, without the series of models, jobs and topics that the caller may not watch. A faulty
// series, such as a duplicate, is logged and left out.
func (n *Node) serveMetrics(w http.ResponseWriter, r *http.Request) {
	watched := n.watchRequestAuthorizer(r)
	mayReadRows := sync.OnceValue(func() bool { return n.mayReadTopic(r.Context(), "") == nil })
	hidden := func(l *dto.LabelPair) bool {
		if l.GetName() == sliceValueLabel {
			return l.GetValue() != "" && !mayReadRows()
		}
		return slices.Contains([]string{"model", "job", "topic"}, l.GetName()) && !watched(l.GetValue())
	}
	promhttp.HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := n.registry.Gather()
		if err != nil {
			n.log.Warn("some metrics are left out", "err", err)
		}
		for _, f := range families {
			f.Metric = slices.DeleteFunc(f.Metric, func(m *dto.Metric) bool { return slices.ContainsFunc(m.GetLabel(), hidden) })
		}
		return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return len(f.Metric) == 0 }), err
	}), promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}).ServeHTTP(w, r)
}
