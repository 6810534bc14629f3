package serving

import (
	"fmt"
	"net/http"
	"net/url"
	"runtime/debug"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/tensor"
)

// Handler serves the HTTP routes of protocols. guard first decides whether the caller may use the route's verb; an
// unknown route counts as Describe. Errors have the body {"error": "…"}.
func (s *Server) Handler(guard func(*http.Request, Verb) error, protocols ...Protocol) http.Handler {
	m := &mux{s: s, guard: guard}
	for _, p := range protocols {
		for _, r := range p.Routes {
			m.routes = append(m.routes, route{r, strings.Split(strings.TrimPrefix(r.Path, "/"), "/")})
		}
	}
	return m
}

type mux struct {
	s      *Server
	guard  func(*http.Request, Verb) error
	routes []route
}

type route struct {
	Route
	path []string
}

// ServeHTTP implements http.Handler.
func (m *mux) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer func() {
		if p := recover(); p != nil {
			if p == http.ErrAbortHandler {
				panic(p)
			}
			m.s.log.Error("a request panicked", "panic", p, "stack", string(debug.Stack()))
			writeError(w, http.StatusInternalServerError, "internal error")
		}
	}()
	if m.s.leaving.Load() {
		w.Header().Set("Connection", "close")
	}
	// Use the escaped path, so that an escaped slash stays inside its segment.
	path := strings.Split(strings.Trim(r.URL.EscapedPath(), "/"), "/")
	var other *route // a route that matches the path but not the method
	for i := range m.routes {
		if route := &m.routes[i]; route.matchPath(r, path) {
			if r.Method == route.Method || r.Method == http.MethodHead && route.Method == http.MethodGet {
				m.serveRoute(w, r, route)
				return
			}
			other = route
		}
	}
	verb := Describe
	if other != nil {
		verb = other.Verb
	}
	if !m.authorize(w, r, verb) {
		return
	}
	if other != nil {
		w.Header().Set("Allow", other.Method)
		writeError(w, http.StatusMethodNotAllowed, other.Method+" is expected")
		return
	}
	Refuse(w, fmt.Errorf("%w: no such route; send predictions to /v2/models/NAME/infer or /v1/models/NAME:predict", tidemill.ErrNotFound))
}

func (m *mux) authorize(w http.ResponseWriter, r *http.Request, v Verb) bool {
	if m.guard == nil {
		return true
	}
	err := m.guard(r, v)
	if err != nil {
		Refuse(w, err)
	}
	return err == nil
}

func (m *mux) serveRoute(w http.ResponseWriter, r *http.Request, route *route) {
	if !m.authorize(w, r, route.Verb) {
		return
	}
	if route.Verb == Predict {
		ctx, cancel := m.s.httpRequestContext(r)
		defer cancel()
		if r.Header.Get(tensor.TrialHeader) != "" {
			ctx = AsTrial(ctx)
		}
		ctx, err := m.s.Admit(ctx, "http", r.RemoteAddr)
		if err != nil {
			Refuse(w, err)
			return
		}
		r = r.WithContext(ctx)
	}
	route.Handle(w, r)
}

// matchPath reports whether the escaped path matches the route, and sets the path values of r.
func (t *route) matchPath(r *http.Request, path []string) bool {
	if len(path) != len(t.path) {
		return false
	}
	for i, want := range t.path {
		name, verb, two := strings.Cut(want, ":")
		got, said, has := strings.Cut(path[i], ":")
		switch {
		case two != has:
			return false
		case !strings.HasPrefix(want, "{"):
			if !strings.EqualFold(want, path[i]) {
				return false
			}
		case got == "" || !setPathValue(r, name, got) || two && !setPathValue(r, verb, said):
			return false
		}
	}
	return true
}

func setPathValue(r *http.Request, name, value string) bool {
	v, err := url.PathUnescape(value)
	r.SetPathValue(strings.Trim(name, "{}"), v)
	return err == nil
}
