package node

import (
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// checkHosts refuses what no Host header has.
func checkHosts(hosts []string) error {
	for _, h := range hosts {
		if h == "" || strings.ContainsAny(h, "/ ,") {
			return tidemill.Invalid("%.80q is no host name", "write a name or address as in the browser's address bar, without http:// and without a path", h)
		}
	}
	return nil
}

// hosted protects a node on loopback, which answers everybody on this machine, from web sites: a site whose name is made to point to
// 127.0.0.1 (DNS rebinding) could read the node through a visitor's browser. The page and its data are for loopback names and those of
// Config.Hosts alone; under other names, other routes answer programs but no browser. Nodes with certificates or rules ask for more than
// a browser sends on its own, and nodes on other addresses have names of their own.
func (n *Node) hosted(h http.Handler, lis net.Addr) http.Handler {
	if !isLoopback(lis) || n.access != nil || n.cfg.Security.TLS() {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if page := r.URL.Path == "/" || strings.HasPrefix(r.URL.Path, "/page/"); (page || fromBrowser(r)) && !n.named(r.Host) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusMisdirectedRequest)
			_, _ = w.Write([]byte(`{"error":"this node answers browsers under loopback names alone (start it with --host NAME to add one)"}` + "\n"))
			return
		}
		h.ServeHTTP(w, r)
	})
}

// isLoopback reports whether only this machine can reach a listener's address.
func isLoopback(addr net.Addr) bool {
	tcp, ok := addr.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// hostName returns the name in a Host header, in lower case and without the port.
func hostName(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return strings.TrimSuffix(strings.ToLower(strings.Trim(host, "[]")), ".")
}

// isLoopbackName reports whether a Host header names this machine's loopback interface.
func isLoopbackName(host string) bool {
	name := hostName(host)
	return net.ParseIP(name).IsLoopback() || name == "localhost" || strings.HasSuffix(name, ".localhost")
}

// named reports whether a Host header is a loopback name or one of Config.Hosts.
func (n *Node) named(host string) bool {
	return isLoopbackName(host) || slices.ContainsFunc(n.cfg.Hosts, func(h string) bool {
		return strings.EqualFold(h, hostName(host)) || strings.EqualFold(h, host)
	})
}

// fromBrowser reports a request with a header that browsers always send, and that a page cannot take away.
func fromBrowser(r *http.Request) bool {
	for _, name := range []string{"Origin", "Referer", "Accept-Language", "Sec-Fetch-Site"} {
		if _, ok := r.Header[name]; ok {
			return true
		}
	}
	return strings.HasPrefix(r.UserAgent(), "Mozilla/")
}
