package node

import (
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// validateHostNames rejects names that cannot appear in a Host header.
func validateHostNames(hosts []string) error {
	for _, h := range hosts {
		if h == "" || strings.ContainsAny(h, "/ ,") {
			return tidemill.Invalid("%.80q is not a host name", "write a name or address as in the browser's address bar, without http:// and without a path", h)
		}
	}
	return nil
}

// checkHostHeader protects a node on loopback, which answers any program on this machine, from DNS rebinding. A web
// site whose name points to 127.0.0.1 could otherwise read the node through a visitor's browser.
//
// The web page and its data are served only under loopback names and Config.Hosts. Under other names, the other routes
// answer programs but not browsers. The check is off for nodes with certificates or access rules, which need
// credentials that a browser does not send by itself, and for nodes on other addresses, which have their own names.
func (n *Node) checkHostHeader(h http.Handler, lis net.Addr) http.Handler {
	if !isLoopback(lis) || n.access != nil || n.cfg.Security.TLS() {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if page := r.URL.Path == "/" || strings.HasPrefix(r.URL.Path, "/page/"); (page || isBrowserRequest(r)) && !n.isAllowedHost(r.Host) {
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

// isAllowedHost reports whether a Host header is a loopback name or one of Config.Hosts.
func (n *Node) isAllowedHost(host string) bool {
	return isLoopbackName(host) || slices.ContainsFunc(n.cfg.Hosts, func(h string) bool {
		return strings.EqualFold(h, hostName(host)) || strings.EqualFold(h, host)
	})
}

// isBrowserRequest reports whether a request has a header that browsers always send and that a web page cannot remove.
func isBrowserRequest(r *http.Request) bool {
	for _, name := range []string{"Origin", "Referer", "Accept-Language", "Sec-Fetch-Site"} {
		if _, ok := r.Header[name]; ok {
			return true
		}
	}
	return strings.HasPrefix(r.UserAgent(), "Mozilla/")
}
