package serving

import (
	"context"
	"net/http"

	"google.golang.org/grpc"
)

// Verb is what somebody may do with a model.
type Verb string

// The verbs.
const (
	// Probe asks whether a server or a model is alive and ready: for load balancers and those who wait.
	Probe Verb = "probe"
	// Describe asks which versions there are, what they take, and how they did.
	Describe Verb = "describe"
	// Consult asks what a request needs. Whoever may Describe or Predict may do it, so no rule names it.
	Consult Verb = "consult"
	// Predict asks for predictions.
	Predict Verb = "predict"
)

// Protocol is how one family of clients asks a Server. Its package turns their messages into Calls and Answers into theirs, and
// declares here all that it answers and which verb each of it is. Whoever listens has no list of its own, and refuses what no
// protocol declares.
type Protocol struct {
	// Register adds the services to a server that internal/rpc made: errors are returned as they are, its interceptors turn them
	// into statuses. nil: the protocol is spoken over HTTP alone.
	Register func(*grpc.Server)
	// Methods are those of the services, by full name.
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

// Route is what is answered over HTTP under one kind of path.
type Route struct {
	// Method is GET, which answers HEAD too, or POST.
	Method string
	// Path is one of segments: /v2/models/{model}. {name} stands for any text without a colon, {name}:{verb} for two with one between
	// them. The handler finds them with PathValue.
	Path   string
	Verb   Verb
	Handle http.HandlerFunc
}

// may asks whether the sender of a request may do something with a model, "" being the server itself.
func (s *Server) may(ctx context.Context, v Verb, model string) error {
	if s.cfg.May == nil {
		return nil
	}
	return s.cfg.May(ctx, v, model)
}
