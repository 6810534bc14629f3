package serving

import (
	"context"
	"net/http"

	"google.golang.org/grpc"
)

// # Protocols declare their routes
//
// When routes and access rules are defined in different places, a front end is easily left open. Each protocol therefore declares one
// serving.Protocol, which lists its gRPC methods and HTTP routes with a verb each: probe, describe or predict.
//
// Routes match the path as the client wrote it, so a model name can contain an escaped slash.
//
// Rejected:
//   - http.ServeMux. It redirects to cleaned paths, and returns text errors where clients expect JSON.

// Verb is a kind of access to a model, used for authorization.
type Verb string

// The kinds of access.
const (
	// Probe checks whether a server or a model is alive and ready. Load balancers and waiting clients use it.
	Probe Verb = "probe"
	// Describe reads the list of versions, their inputs and their statistics.
	Describe Verb = "describe"
	// Consult reads the inputs that a request needs. It is allowed wherever Describe or Predict is, so no access rule
	// names it.
	Consult Verb = "consult"
	// Predict requests predictions.
	Predict Verb = "predict"
)

// Protocol is the API through which one family of clients uses a Server. Its package converts their requests to Calls,
// and Answers to their responses. A Protocol declares all its methods and routes, each with its verb. The listener has
// no list of its own, and refuses anything that no protocol declares.
type Protocol struct {
	// Register adds the protocol's gRPC services to a server from internal/net/rpc. Handlers return plain errors, which
	// that server's interceptors convert to statuses. Register is nil for an HTTP-only protocol.
	Register func(*grpc.Server)
	// Methods maps the full name of each gRPC method to its verb.
	Methods map[string]Verb
	Routes  []Route
}

// Methods gives every method of a service the same verb.
func Methods(d *grpc.ServiceDesc, v Verb) map[string]Verb {
	all := map[string]Verb{}
	for _, m := range d.Methods {
		all["/"+d.ServiceName+"/"+m.MethodName] = v
	}
	for _, m := range d.Streams {
		all["/"+d.ServiceName+"/"+m.StreamName] = v
	}
	return all
}

// Route is an HTTP handler with its method and path pattern.
type Route struct {
	// Method is GET (which also matches HEAD) or POST.
	Method string
	// Path is a pattern such as /v2/models/{model}. {name} matches a segment without a colon, and {name}:{verb} matches
	// a segment with one. The handler reads the values with PathValue.
	Path   string
	Verb   Verb
	Handle http.HandlerFunc
}

// authorize checks authorization. It returns an error unless the caller has the access v to a model. The empty model name
// means the server itself.
func (s *Server) authorize(ctx context.Context, v Verb, model string) error {
	if s.cfg.May == nil {
		return nil
	}
	return s.cfg.May(ctx, v, model)
}
