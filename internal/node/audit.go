package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/logthrottle"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/topics/topicspb"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/judge/judgepb"
	"github.com/tidemill/tidemill/trainer/trainerpb"
)

// Limits on what a caller can make the audit log do, in bytes.
const (
	maxAuditField = 1000    // of one value in a line
	maxAuditParse = 2 << 20 // of a job file that is parsed to find the job's name
)

// auditRecord is one line of the audit log.
type auditRecord struct {
	verb                             string
	job, model, topic, version, name string
	by, why                          string
	dry                              bool // the call only reports what it would change
	from                             string
	tls                              *tls.ConnectionState
	took                             time.Duration
	err                              error
}

// refused reports whether a call failed for lack of a role, a right or a token.
func refused(err error) bool {
	return err != nil && (errors.Is(err, tidemill.ErrDenied) || status.Code(err) == codes.Unauthenticated)
}

// auditCall logs a finished gRPC call if its entry asks for that, or if it was refused. A forwarded call is logged by each node that
// it passes, because a caller could claim that its own call was forwarded.
func (n *Node) auditCall(ctx context.Context, c rpc.Finished) {
	e := entryOf(c.Method, c.Request)
	if e.effect != changes && e.effect != appends && !refused(c.Err) {
		return
	}
	r := auditRecord{verb: cmp.Or(e.verb, c.Method), tls: rpc.PeerTLS(ctx), took: c.Took, err: c.Err}
	r.readFields(c.Request)
	r.readSubject(c.Request, c.Reply)
	if r.dry && !refused(c.Err) {
		return
	}
	if p, ok := peer.FromContext(ctx); ok {
		r.from = p.Addr.String()
	}
	if e.effect != changes {
		ctx = logthrottle.Frequent(ctx)
	}
	n.audit(ctx, &r)
}

// auditRequest logs an HTTP request if err refuses it. No route changes state.
func (n *Node) auditRequest(req *http.Request, err error) {
	if refused(err) {
		n.audit(logthrottle.Frequent(req.Context()), &auditRecord{verb: req.Method + " " + req.URL.Path, model: req.PathValue("model"), from: req.RemoteAddr, tls: req.TLS, err: err})
	}
}

// Messages that have a field.
type (
	hasModelName interface{ GetModelName() string }
	hasName      interface{ GetName() string }
	hasLabel     interface{ GetLabel() string }
	hasFile      interface{ GetFile() string }
	hasBy        interface{ GetBy() string }
	hasWhy       interface{ GetWhy() string }
	hasReason    interface{ GetReason() string }
)

// readFields copies the fields that have the same name in all request messages.
func (r *auditRecord) readFields(request any) {
	r.job = field(request, namesJob.GetJob)
	r.model = cmp.Or(field(request, namesModel.GetModel), field(request, hasModelName.GetModelName))
	r.topic = field(request, namesTopic.GetTopic)
	r.name = cmp.Or(field(request, hasName.GetName), field(request, hasLabel.GetLabel))
	r.name = cmp.Or(field(request, hasFile.GetFile), r.name)
	r.by = field(request, hasBy.GetBy)
	r.why = cmp.Or(field(request, hasWhy.GetWhy), field(request, hasReason.GetReason))
	if m, ok := request.(interface{ GetVersion() int64 }); ok {
		r.version = strconv.FormatInt(m.GetVersion(), 10)
	}
}

// field returns get(m), or "" if m has no such field.
func field[M any](m any, get func(M) string) string {
	if m, ok := m.(M); ok {
		return get(m)
	}
	return ""
}

// readSubject completes the record for messages that name their verb or subject in another way. reply is nil if the call failed.
func (r *auditRecord) readSubject(request, reply any) {
	switch m := request.(type) {
	case *trainerpb.SubmitRequest:
		if s, ok := reply.(*trainerpb.Submitted); ok {
			r.job, r.model = s.GetJob().GetJob(), s.GetJob().GetModel()
		} else {
			r.job = submittedJob(m.GetYaml(), m.GetFile())
		}
	case *trainerpb.StopOrder:
		if m.GetCancel() {
			r.verb = jobs.VerbCancel
		}
	case *trainerpb.DeleteOrder:
		r.name = ""
		r.deletion(m.GetKind(), m.GetName(), m.GetDry())
	case *topicspb.Rows:
		r.topic = m.GetInput().GetTopic()
	case *topicspb.Settings:
		var changed []string
		if m.GetPartitions() != 0 {
			changed = append(changed, fmt.Sprintf("partitions=%d", m.GetPartitions()))
		}
		if k := m.GetRetention(); k != nil {
			changed = append(changed, fmt.Sprintf("age=%v bytes=%d room=%t", time.Duration(k.GetAgeNs()), k.GetBytes(), k.GetRoom()))
		}
		r.name = strings.Join(changed, " ")
	case *judgepb.Order:
		if c, ok := reply.(*judgepb.Champion); ok { // the request may have left the choice to the node
			r.version = strconv.FormatInt(c.GetVersion(), 10)
		}
	case *trainerpb.CommandRequest:
		args := m.GetArgs()
		r.verb, r.model, r.version = m.GetVerb(), args["model"], args["version"]
		r.name, r.why = cmp.Or(args["name"], args["label"], args["file"]), cmp.Or(args["why"], args["reason"])
		switch r.verb {
		case jobs.VerbSubmit:
			r.job = submittedJob([]byte(args["yaml"]), args["file"])
		case jobs.VerbDelete:
			r.deletion(args["kind"], m.GetJob(), args["dry"] == "true")
		}
	}
}

// deletion records the job or model that a delete names.
func (r *auditRecord) deletion(kind, name string, dry bool) {
	r.job, r.model, r.dry = name, "", dry
	if kind == jobs.DeletesModel {
		r.job, r.model = "", name
	}
}

// submittedJob returns the name that a job file or SQL statement gives its job, or "" if it cannot be parsed.
func submittedJob(text []byte, file string) string {
	if len(text) > maxAuditParse {
		return ""
	}
	if u, _ := jobs.UsesOf(&jobs.Submission{YAML: text, File: file}); len(u.Jobs) > 0 {
		return u.Jobs[0]
	}
	return ""
}

// audit writes a record to the node's log.
func (n *Node) audit(ctx context.Context, r *auditRecord) {
	var certificate []string
	if r.tls != nil && len(r.tls.VerifiedChains) > 0 {
		certificate = rpc.StateRoles(*r.tls)
		if name := r.tls.PeerCertificates[0].Subject.CommonName; len(certificate) != 1 || certificate[0] != name {
			certificate = append(certificate, name)
		}
	}
	token, outcome := "", "done"
	if n.access != nil {
		token = n.access.TokenName(ctx)
	}
	if refused(r.err) {
		outcome = "refused: " + r.err.Error()
	} else if r.err != nil {
		outcome = r.err.Error()
	}
	n.log.InfoContext(ctx, "audit: a command", "verb", clipped(r.verb), "job", clipped(r.job), "model", clipped(r.model), "topic", clipped(r.topic),
		"version", clipped(r.version), "name", clipped(r.name), "by", clipped(r.by), "why", clipped(r.why),
		"from", r.from, "certificate", certificate, "token", token, "outcome", clipped(outcome), "took", r.took)
}

func clipped(s string) string {
	if len(s) <= maxAuditField {
		return s
	}
	return strings.ToValidUTF8(s[:maxAuditField], "") + "…"
}
