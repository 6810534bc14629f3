package node

import (
	"context"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rs/cors"

	"github.com/tidemill/tidemill"
)

// checkOrigins refuses what a browser would never send as the origin of a page.
func checkOrigins(origins []string) error {
	for _, o := range origins {
		u, err := url.Parse(o)
		if o == "*" || err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && o == u.Scheme+"://"+u.Host {
			continue
		}
		return tidemill.Invalid("%.80q is no origin of a page", "write https://HOST or https://HOST:PORT, without a path, or * for all", o)
	}
	return nil
}

// crossOrigin lets pages of the configured origins use h from a browser. What a browser asks beforehand is answered to everybody: it
// comes without credentials, and tells no more than the operator has opened. No cookie is ever accepted.
func (n *Node) crossOrigin(h http.Handler) http.Handler {
	if len(n.cfg.Origins) == 0 {
		return h
	}
	return cors.New(cors.Options{
		AllowedOrigins: n.cfg.Origins, AllowedMethods: []string{http.MethodGet, http.MethodHead, http.MethodPost}, AllowedHeaders: []string{"*"},
		ExposedHeaders: []string{"Inference-Header-Content-Length", "Retry-After", "Retry-After-Ms"}, MaxAge: 600,
	}).Handler(h)
}

// front answers at / with the page, and clients of models that take no page as their protocols do.
func front(page, models http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if accept := r.Header.Get("Accept"); models != nil && accept != "" && !strings.Contains(accept, "text/html") {
			models.ServeHTTP(w, r)
			return
		}
		page.ServeHTTP(w, r)
	})
}

// connected is the key of when a connection is to end.
type connected struct{}

// aging has clients connect anew once their connection is as old as configured, give or take a tenth, so that they find new replicas
// behind a balancer of connections.
func (n *Node) aging(hs *http.Server) {
	age := n.cfg.MaxConnectionAge
	if age <= 0 {
		return
	}
	hs.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, connected{}, time.Now().Add(time.Duration(float64(age)*(0.9+rand.Float64()/5))))
	}
	next := hs.Handler
	hs.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if end, ok := r.Context().Value(connected{}).(time.Time); ok && time.Now().After(end) {
			w.Header().Set("Connection", "close") // HTTP/2 says it in its own way
		}
		next.ServeHTTP(w, r)
	})
}

// webServer answers by h, and waits neither for a head without end nor for one that never comes.
func webServer(h http.Handler, secure bool) *http.Server {
	// A client may open a connection in reserve and send its first request much later: until then it may wait as long as
	// between requests, or what is sent just when it is closed fails.
	const idle = 2 * time.Minute
	return &http.Server{Handler: h, ReadHeaderTimeout: idle, IdleTimeout: idle, MaxHeaderBytes: 1 << 16, Protocols: protocolsOf(secure)}
}

// protocolsOf are the versions of HTTP that a port speaks: without TLS a client has to know that it may use the second.
func protocolsOf(secure bool) *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetHTTP2(secure)
	p.SetUnencryptedHTTP2(!secure)
	return p
}
