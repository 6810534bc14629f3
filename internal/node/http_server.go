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
	"github.com/tidemill/tidemill/internal/net/httpbody"
	"github.com/tidemill/tidemill/serving"
)

// validateCORSOrigins rejects values that a browser would never send as a page's origin.
func validateCORSOrigins(origins []string) error {
	for _, o := range origins {
		u, err := url.Parse(o)
		if o == "*" || err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && o == u.Scheme+"://"+u.Host {
			continue
		}
		return tidemill.Invalid("%.80q is not a valid origin", "write https://HOST or https://HOST:PORT, without a path, or * for all", o)
	}
	return nil
}

// withCORS lets web pages from the configured origins use h. Preflight requests are answered for everyone: they
// carry no credentials, and reveal only the operator's CORS settings. Cookies are never accepted.
func (n *Node) withCORS(h http.Handler) http.Handler {
	if len(n.cfg.Origins) == 0 {
		return h
	}
	return cors.New(cors.Options{
		AllowedOrigins: n.cfg.Origins, AllowedMethods: []string{http.MethodGet, http.MethodHead, http.MethodPost}, AllowedHeaders: []string{"*"},
		ExposedHeaders: []string{"Inference-Header-Content-Length", "Retry-After", "Retry-After-Ms", serving.VersionHeader, serving.StaleHeader, serving.BeyondDataHeader}, MaxAge: 600,
	}).Handler(h)
}

// rootHandler serves the web page at /. Requests that do not accept HTML go to the prediction protocols instead.
func rootHandler(page, models http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if accept := r.Header.Get("Accept"); models != nil && accept != "" && !strings.Contains(accept, "text/html") {
			models.ServeHTTP(w, r)
			return
		}
		page.ServeHTTP(w, r)
	})
}

// connDeadlineKey is the context key for the time after which a connection should be closed.
type connDeadlineKey struct{}

// limitConnectionAge makes clients reconnect once their connection reaches MaxConnectionAge, plus or minus 10 %.
// Clients behind a connection-level load balancer then find new replicas.
func (n *Node) limitConnectionAge(hs *http.Server) {
	age := n.cfg.MaxConnectionAge
	if age <= 0 {
		return
	}
	hs.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, connDeadlineKey{}, time.Now().Add(time.Duration(float64(age)*(0.9+rand.Float64()/5))))
	}
	next := hs.Handler
	hs.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if end, ok := r.Context().Value(connDeadlineKey{}).(time.Time); ok && time.Now().After(end) {
			w.Header().Set("Connection", "close") // for HTTP/2, net/http turns this into a GOAWAY frame
		}
		next.ServeHTTP(w, r)
	})
}

// webServer returns an HTTP server for h, which limits the size of request headers and disconnects clients that stall.
func webServer(h http.Handler, secure bool) *http.Server {
	hs := httpbody.NewServer(h)
	hs.MaxHeaderBytes, hs.Protocols = 1<<16, supportedHTTPVersions(secure)
	return hs
}

// supportedHTTPVersions returns the HTTP versions that a port supports. Without TLS, HTTP/2 works only for clients with prior
// knowledge.
func supportedHTTPVersions(secure bool) *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetHTTP2(secure)
	p.SetUnencryptedHTTP2(!secure)
	return p
}
