package node

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/httpbody"
	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/topics"
	"github.com/tidemill/tidemill/serving"
)

// setUpAppendRoute prepares appendRoute for the HTTP port at addr. Appends share the memory limit of the node's predictions.
func (n *Node) setUpAppendRoute(addr net.Addr) {
	bodies := rpc.NewRequestMemoryLimiter(httpbody.DefaultTotal)
	if n.serving != nil {
		bodies = n.serving.Bodies()
	}
	n.appender, n.loopback = topics.NewHTTPAppender(n.permissionCheckedStream(), bodies), isLoopback(addr)
}

// serveAppend handles appendRoute, and writes to the audit log.
func (n *Node) serveAppend(w http.ResponseWriter, r *http.Request) {
	// Before a sender such as Event Grid subscribes a webhook, it asks whether the target accepts its events.
	if origin := r.Header.Get("WebHook-Request-Origin"); origin != "" && r.Method == http.MethodOptions {
		w.Header().Set("Allow", http.MethodPost)
		w.Header().Set("WebHook-Allowed-Origin", origin)
		w.Header().Set("WebHook-Allowed-Rate", "*")
		return
	}
	if r.Method != http.MethodPost {
		n.countRefusedRequest(r, tidemill.Invalid("the method is %.20s", "use POST", r.Method))
		w.Header().Set("Allow", http.MethodPost)
		serving.Respond(w, http.StatusMethodNotAllowed, map[string]string{"error": "POST is expected"})
		return
	}
	began, topic := time.Now(), r.PathValue("topic")
	res, err := n.appender.Append(w, r, topic)
	n.countRefusals(res.Refusals...)
	n.writeAuditRecord(throttleAllLevels(r.Context()), &auditRecord{verb: callTable[routeKey+appendRoute].verb, topic: topic, from: r.RemoteAddr, tls: r.TLS, took: time.Since(began), err: err})
	if err != nil {
		serving.Refuse(w, err)
		return
	}
	if topics.IsCloudEvent(r.Header) { // Knative takes any body that is no CloudEvent for a failed delivery
		w.WriteHeader(http.StatusOK)
		return
	}
	serving.Respond(w, http.StatusOK, res)
}

// mayAppend checks whether the sender of a request may append to the topic in its path. Callers with one of the given
// roles may append to every topic. Settings that open predictions to everyone do not allow appends. A node that cannot
// identify its callers accepts only programs on its own machine.
func (n *Node) mayAppend(r *http.Request, roles []string) error {
	topic := r.PathValue("topic")
	switch {
	case n.access != nil:
		return n.access.Check(r.Context(), rights.Produce, topic)
	case n.cfg.Security.TLS():
		err := n.hasRole(r, roles)
		if s := rpc.RightsFromTLSState(r.TLS); err != nil && len(s) > 0 {
			return s.Check(rights.Produce, topic)
		}
		return err
	}
	if reason := n.whyNotLocal(r); reason != "" {
		return fmt.Errorf("appending needs a token, because %s; make one with `tidemill token NAME --may produce --topics TOPIC` and start the node with --access: %w", reason, tidemill.ErrDenied)
	}
	return nil
}

// whyNotLocal returns the reason why a request may come from outside this machine, or "" if a local program sent it.
func (n *Node) whyNotLocal(r *http.Request) string {
	switch {
	case !n.loopback:
		return "this node's HTTP port is open to other machines"
	case r.Header.Get("Origin") != "":
		return "this request comes from a web page"
	case !isLoopbackName(r.Host) || slices.ContainsFunc(proxyHeaders, func(h string) bool { return r.Header.Get(h) != "" }):
		return "this request came through a proxy, or under a name other than localhost"
	}
	return ""
}

// proxyHeaders are the headers that reverse proxies add to a request.
var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"}
