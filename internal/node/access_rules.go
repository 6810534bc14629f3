package node

import (
	"cmp"
	"context"
	"maps"
	"net/http"

	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/serving"
)

// loadAccessRules loads the access rules, if the operator has configured an access file.
func (n *Node) loadAccessRules() (err error) {
	if n.cfg.Access != "" {
		n.access, err = access.Open(n.cfg.Access, func(err error) {
			n.log.Warn("the changed access rules are invalid; keeping the previous rules", "err", err)
		})
	}
	return err
}

// modelAuthorizer returns the function that authorizes requests on a model, by the access rules or by the rights in the client's
// certificate. It returns nil if the node has neither access rules nor TLS.
func (n *Node) modelAuthorizer() func(context.Context, serving.Verb, string) error {
	switch {
	case n.access != nil:
		return n.checkAccessRules
	case n.cfg.Security.TLS():
		return n.mayPredict
	}
	return nil
}

// checkAccessRules authorizes a request on a model by the rules in the access file.
func (n *Node) checkAccessRules(ctx context.Context, v serving.Verb, model string) error {
	if v == serving.Consult {
		if n.access.Check(ctx, string(serving.Predict), model) == nil {
			return nil
		}
		v = serving.Describe
	}
	return n.access.Check(ctx, string(v), model)
}

// predictionRPCAuthorizer returns the function that authorizes gRPC methods on the prediction port, by the access rules or by
// certificates.
func (n *Node) predictionRPCAuthorizer(s *serving.Server) func(context.Context, string) error {
	policy := n.rolesByPredictionMethod()
	verbs := map[string]serving.Verb{}
	for _, p := range predictionProtocols(s) {
		maps.Copy(verbs, p.Methods)
	}
	return func(ctx context.Context, method string) error {
		switch v, known := verbs[method]; {
		case known && n.access != nil:
			return n.checkAccessRules(ctx, v, "")
		case known && n.clientModelRights(rpc.PeerTLSState(ctx), v) != nil:
			return n.mayPredict(ctx, v, "")
		}
		return policy.Authorize(ctx, method)
	}
}

// authorizePredictionHTTP authorizes an HTTP request of a prediction protocol, by the access rules or by the client's certificate. It
// also checks access to the model named in the path, and logs refusals.
func (n *Node) authorizePredictionHTTP(r *http.Request, v serving.Verb) (err error) {
	switch model := r.PathValue("model"); {
	case n.access != nil:
		err = n.checkAccessRules(r.Context(), v, model)
	case n.clientModelRights(r.TLS, v) != nil:
		err = cmp.Or(n.mayPredict(r.Context(), v, ""), n.mayPredict(r.Context(), v, model))
	default:
		err = n.hasRole(r, n.rolesAllowedModelAction(v))
	}
	n.auditRefusedHTTPRequest(r, err)
	return err
}

// withCallerCredentials adds the caller's credentials to each request's context, for checks against access rules, certificate
// rights or the port's token.
func (n *Node) withCallerCredentials(h http.Handler) http.Handler {
	if n.access == nil && !n.cfg.Security.TLS() && n.ports.http.IsOpen() {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n.access == nil {
			h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), requestKey{}, r)))
			return
		}
		h.ServeHTTP(w, r.WithContext(access.WithRequestCredentials(r.Context(), r)))
	})
}
