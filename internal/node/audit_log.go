package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// Limits, in bytes, on the audit work that a caller can cause.
const (
	maxAuditField = 1000    // maximum length of one value in a log line
	maxAuditParse = 2 << 20 // maximum size of a job file that is parsed to find the job's name
)

// auditRecord is one line of the audit log.
type auditRecord struct {
	verb                             string
	job, model, topic, version, name string
	by, why                          string
	dry                              bool // true for a dry run, which changes nothing
	from                             string
	tls                              *tls.ConnectionState
	took                             time.Duration
	err                              error
}

// isAccessDenied reports whether a call failed for lack of a role, a right or a token.
func isAccessDenied(err error) bool {
	return err != nil && (errors.Is(err, tidemill.ErrDenied) || status.Code(err) == codes.Unauthenticated)
}

// auditGRPCCall logs a finished gRPC call if its callTable entry requires that, or if the call was refused. A forwarded
// call is logged by each node that it passes through, because a caller could falsely claim that its call was forwarded.
func (n *Node) auditGRPCCall(ctx context.Context, c rpc.FinishedCall) {
	e := callTable[c.Method]
	if e.effect != changes && e.effect != appends && !isAccessDenied(c.Err) {
		return
	}
	r := auditRecord{verb: cmp.Or(e.verb, c.Method), tls: rpc.PeerTLSState(ctx), took: c.Took, err: c.Err}
	r.fillFromCommonFields(c.Request)
	r.fillByRequestType(c.Request, c.Reply)
	if r.dry && !isAccessDenied(c.Err) {
		return
	}
	if p, ok := peer.FromContext(ctx); ok {
		r.from = p.Addr.String()
	}
	if e.effect != changes {
		ctx = throttleAllLevels(ctx)
	}
	n.writeAuditRecord(ctx, &r)
}

// auditRefusedHTTPRequest logs an HTTP request if err is a refusal.
func (n *Node) auditRefusedHTTPRequest(req *http.Request, err error) {
	if isAccessDenied(err) {
		n.writeAuditRecord(throttleAllLevels(req.Context()), &auditRecord{verb: req.Method + " " + req.URL.Path, model: req.PathValue("model"), topic: req.PathValue("topic"), from: req.RemoteAddr, tls: req.TLS, err: err})
	}
}

// writeAuditRecord writes a record to the node's log.
func (n *Node) writeAuditRecord(ctx context.Context, r *auditRecord) {
	var certificate []string
	if r.tls != nil && len(r.tls.VerifiedChains) > 0 {
		certificate = rpc.RolesFromTLSState(*r.tls)
		if name := r.tls.PeerCertificates[0].Subject.CommonName; len(certificate) != 1 || certificate[0] != name {
			certificate = append(certificate, name)
		}
	}
	token, outcome := "", "done"
	if n.access != nil {
		token = n.access.RuleNameForToken(ctx)
	}
	if isAccessDenied(r.err) {
		outcome = "refused: " + r.err.Error()
	} else if r.err != nil {
		outcome = r.err.Error()
	}
	if r.err == nil && r.topic != "" && ctx.Value(throttleAllKey{}) != nil { // an append, of which there may be thousands a second
		host, _, _ := net.SplitHostPort(r.from)
		ctx = throttleAs(ctx, strings.Join(append([]string{r.verb, r.topic, r.name, host, token}, certificate...), "\n"))
	}
	n.log.InfoContext(ctx, "audit: a command", "verb", clipAuditField(r.verb), "job", clipAuditField(r.job), "model", clipAuditField(r.model), "topic", clipAuditField(r.topic),
		"version", clipAuditField(r.version), "name", clipAuditField(r.name), "by", clipAuditField(r.by), "why", clipAuditField(r.why),
		"from", r.from, "certificate", certificate, "token", token, "outcome", clipAuditField(outcome), "took", r.took)
}

func clipAuditField(s string) string {
	if len(s) <= maxAuditField {
		return s
	}
	return strings.ToValidUTF8(s[:maxAuditField], "") + "…"
}
