package node

import (
	"context"
	"maps"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/tidemill/tidemill/internal/access"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/jobs/api"
	"github.com/tidemill/tidemill/judge"
	"github.com/tidemill/tidemill/serving"
)

// openAccess reads the rules for who may ask this node, if the operator has set any.
func (n *Node) openAccess() (err error) {
	if n.cfg.Access != "" {
		n.access, err = access.Open(n.cfg.Access, func(err error) {
			n.log.Warn("changed rules for access cannot be used; keeping those before", "err", err)
		})
	}
	return err
}

// mayUse says whether the sender of a request may do something with a model: by the rules for access, or by its certificate's
// rights. It is nil where neither can exist.
func (n *Node) mayUse() func(context.Context, serving.Verb, string) error {
	switch {
	case n.access != nil:
		return n.ruled
	case n.cfg.Security.TLS():
		return n.mayPredict
	}
	return nil
}

// ruled decides by the rules for access.
func (n *Node) ruled(ctx context.Context, v serving.Verb, model string) error {
	if v == serving.Consult {
		if n.access.Check(ctx, string(serving.Predict), model) == nil {
			return nil
		}
		v = serving.Describe
	}
	return n.access.Check(ctx, string(v), model)
}

// authorize decides on a gRPC method on the port of predictions: by the rules for access, or by certificates.
func (n *Node) authorize(s *serving.Server) func(context.Context, string) error {
	policy := n.predictionPolicy()
	verbs := map[string]serving.Verb{}
	for _, p := range protocols(s) {
		maps.Copy(verbs, p.Methods)
	}
	return func(ctx context.Context, method string) error {
		switch v, known := verbs[method]; {
		case known && n.access != nil:
			return n.ruled(ctx, v, "")
		case known && n.predictionRights(rpc.PeerTLS(ctx), v) != nil:
			return n.mayPredict(ctx, v, "")
		}
		return policy.Authorize(ctx, method)
	}
}

// mayRoute decides on a route over HTTP, as authorize does.
func (n *Node) mayRoute(r *http.Request, v serving.Verb) error {
	if n.access != nil {
		return n.ruled(r.Context(), v, "")
	}
	if n.predictionRights(r.TLS, v) != nil {
		return n.mayPredict(r.Context(), v, "")
	}
	return rpc.Policy{Plain: !n.cfg.Security.TLS()}.CheckTLS(r.TLS, r.URL.Path, n.clients(v))
}

// identified notes who sends a request, for the rules or for rights.
func (n *Node) identified(h http.Handler) http.Handler {
	if n.access == nil && !n.cfg.Security.TLS() {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n.access == nil {
			h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), overTLS{}, r.TLS)))
			return
		}
		h.ServeHTTP(w, r.WithContext(access.WithRequest(r.Context(), r)))
	})
}

// harmless are the commands that change nothing.
var harmless = map[string]bool{
	jobs.VerbNeeds: true, jobs.VerbJobs: true, jobs.VerbJob: true, jobs.VerbSpec: true, jobs.VerbMembers: true, jobs.VerbVersions: true,
	jobs.VerbExplain: true, jobs.VerbSavepoints: true, jobs.VerbUpload: true,
}

// auditOrder logs what somebody has told a job.
func (n *Node) auditOrder(ctx context.Context, o api.Order, took time.Duration, err error) {
	n.audit(ctx, o.Name, o.Verb, map[string]string{"by": o.By, "why": o.Why}, time.Now().Add(-took), err)
}

// auditVersion logs what somebody said about the versions of a model by a call of its own. Nodes pass such calls on: each of them logs it,
// with who asked there.
func (n *Node) auditVersion(ctx context.Context, verb string, l judge.Label, began time.Time, err *error) {
	n.audit(ctx, "", verb, map[string]string{"model": l.Model, "version": strconv.FormatInt(l.Version, 10), "name": l.Name, "by": l.By, "why": l.Why}, began, *err)
}

// audit logs a command that may have changed something: who gave it, from where, and what became of it.
func (n *Node) audit(ctx context.Context, job, verb string, args map[string]string, began time.Time, err error) {
	if harmless[verb] {
		return
	}
	from, roles := "this process", []string(nil)
	if p, ok := peer.FromContext(ctx); ok {
		from, roles = p.Addr.String(), rpc.PeerRoles(ctx)
		if state := rpc.PeerTLS(ctx); len(rpc.StateRights(state)) > 0 {
			roles = append(roles, state.PeerCertificates[0].Subject.CommonName)
		}
	}
	outcome := "done"
	if err != nil {
		outcome = err.Error()
	}
	n.log.Info("audit: a command", "verb", verb, "job", job, "model", args["model"], "version", args["version"], "name", args["name"], "by", args["by"], "why", args["why"], "from", from, "certificate", roles, "outcome", outcome, "took", time.Since(began))
}
