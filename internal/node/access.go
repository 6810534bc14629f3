package node

import (
	"cmp"
	"context"
	"maps"
	"net/http"

	"github.com/tidemill/tidemill/internal/access"
	"github.com/tidemill/tidemill/internal/rpc"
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

// mayRoute decides on an HTTP route of a prediction protocol, as authorize does, and on the model in its path. It logs refusals.
func (n *Node) mayRoute(r *http.Request, v serving.Verb) (err error) {
	switch model := r.PathValue("model"); {
	case n.access != nil:
		err = n.ruled(r.Context(), v, model)
	case n.predictionRights(r.TLS, v) != nil:
		err = cmp.Or(n.mayPredict(r.Context(), v, ""), n.mayPredict(r.Context(), v, model))
	default:
		err = n.hasRole(r, n.clients(v))
	}
	n.auditRequest(r, err)
	return err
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
