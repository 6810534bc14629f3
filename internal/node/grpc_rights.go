package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"net/http"
	"slices"

	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/stream/topics/topicspb"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer/control"
)

// A rightsCheck is a function that checks whether a set of rights allows one request message. The node that first receives a
// call checks the rights, and then forwards the call with its own certificate.
type rightsCheck func(s rights.Set, m any) error

const roleAdmin = "the role " + rpc.RoleAdmin

// allowEveryCall is a rights check that allows every call. It is for calls that return a list, from which callRightsChecker.Reply
// removes the entries that the caller may not see.
func allowEveryCall(rights.Set, any) error { return nil }

func requireAnyManageRight(s rights.Set, _ any) error { return s.CheckVerbOnAnyName(rights.Manage) }

// rightsCheckForMessage converts f into a rights check that refuses messages of any type other than M.
func rightsCheckForMessage[M any](f func(rights.Set, M) error) rightsCheck {
	return func(s rights.Set, m any) error {
		if m, ok := m.(M); ok {
			return f(s, m)
		}
		return s.DeniedError(roleAdmin)
	}
}

// requireRight returns a rights check that requires the given verb, such as view or manage, for the name in a request message.
func requireRight[M any](verb string, name func(M) string) rightsCheck {
	return rightsCheckForMessage(func(s rights.Set, m M) error { return s.Check(verb, name(m)) })
}

// Interfaces of request messages that name a job, a model or a topic.
type (
	requestWithJobName   interface{ GetJob() string }
	requestWithModelName interface{ GetModel() string }
	requestWithTopicName interface{ GetTopic() string }
)

func requireJobRight(verb string) rightsCheck { return requireRight(verb, requestWithJobName.GetJob) }
func requireModelRight(verb string) rightsCheck {
	return requireRight(verb, requestWithModelName.GetModel)
}
func requireTopicRight(verb string) rightsCheck {
	return requireRight(verb, requestWithTopicName.GetTopic)
}

func mayProduce(s rights.Set, m *topicspb.Rows) error {
	if m.GetInput() == nil { // later messages carry rows for the topic that the first message named
		return nil
	}
	return s.Check(rights.Produce, m.GetInput().GetTopic())
}

// mayDescribeTopic allows reading a topic's columns and offsets to a caller with any right to that topic.
func mayDescribeTopic(s rights.Set, topic string) error {
	if s.Allows(rights.Train, topic) || s.Allows(rights.Delete, topic) {
		return nil
	}
	return s.Check(rights.Produce, topic)
}

func maySubmit(s rights.Set, m any) error {
	return rightsCheckForMessage(func(s rights.Set, m *trainerpb.SubmitRequest) error {
		if err := s.CheckVerbOnAnyName(rights.Manage); err != nil { // reject callers without any manage right before parsing the file
			return err
		}
		u, err := control.UsesOf(&jobs.Submission{YAML: m.GetYaml(), File: m.GetFile(), From: jobs.From{Name: m.GetFrom()}, RivalOf: m.GetRivalOf()})
		if err != nil {
			return err
		}
		if u.Kafka {
			return s.DeniedError(roleAdmin + " (a job on Kafka reads files on the nodes)")
		}
		return cmp.Or(requireRightOnAllNames(s, rights.Manage, u.Jobs), requireRightOnAllNames(s, rights.Train, u.Reads), requireRightOnAllNames(s, rights.Produce, u.Fills), requireRightOnAllNames(s, rights.Predict, u.Scores))
	})(s, m)
}

func requireRightOnAllNames(s rights.Set, verb string, names []string) error {
	for _, name := range names {
		if err := s.Check(verb, name); err != nil {
			return err
		}
	}
	return nil
}

func mayImport(s rights.Set, m any) error {
	if err := requireModelRight(rights.Manage)(s, m); err != nil {
		return err
	}
	if m, ok := m.(*trainerpb.ImportRequest); ok && m.GetTopic() == "" { // without a topic, the import uses the model's own topic
		return nil
	}
	return requireTopicRight(rights.Train)(s, m)
}

func mayPreviewImport(s rights.Set, m any) error {
	if r, ok := m.(*trainerpb.ImportRequest); ok && r.GetRowsOf() != "" {
		return s.DeniedError(roleAdmin + " (no right allows reading the rows of a topic)")
	}
	return mayImport(s, m)
}

// rightsFallbackAuthorizer returns the rpc.ServerConfig.Limit function, which lets a caller use its rights for a call that its roles do
// not allow. A caller without rights gets the original refusal.
func rightsFallbackAuthorizer() func(ctx context.Context, method string, refusal error) (rpc.Limit, error) {
	return func(ctx context.Context, method string, refusal error) (rpc.Limit, error) {
		s := rpc.RightsFromTLSState(rpc.PeerTLSState(ctx))
		if len(s) == 0 || callTable[method].need == nil {
			return nil, refusal
		}
		return &callRightsChecker{rights: s, method: method}, nil
	}
}

// callRightsChecker checks the messages of one call against the caller's rights.
type callRightsChecker struct {
	rights rights.Set
	method string // its entry in callTable has a rights check
}

// Request implements rpc.Limit.
func (l *callRightsChecker) Request(m any) error {
	return callTable[l.method].need(l.rights, m)
}

// Reply implements rpc.Limit. It removes the list entries that the caller has no right to see.
func (l *callRightsChecker) Reply(m any) error {
	switch m := m.(type) {
	case *trainerpb.JobList:
		m.Jobs = slices.DeleteFunc(m.Jobs, func(j *trainerpb.Job) bool { return !l.rights.Allows(rights.View, j.GetJob()) })
		for _, j := range m.GetJobs() {
			l.hideSlices(j)
		}
	case *trainerpb.Job:
		l.hideSlices(m)
	case *topicspb.TopicList:
		m.Topics = slices.DeleteFunc(m.Topics, func(name string) bool { return mayDescribeTopic(l.rights, name) != nil })
	}
	return nil
}

// hideSlices removes the slices from a job's status, because they quote its topic, unless the caller may train on that topic.
func (l *callRightsChecker) hideSlices(j *trainerpb.Job) {
	if s := j.GetServed(); s != nil && !l.rights.Allows(rights.Train, j.GetTopic()) {
		s.Slices = slices.DeleteFunc(s.Slices, func(x *trainerpb.Slice) bool { return x.GetColumn() != "" })
	}
}

// clientModelRights returns the rights that limit which models a client may use. It returns nil if the client's roles or
// the node's settings alone decide.
func (n *Node) clientModelRights(state *tls.ConnectionState, v serving.Verb) rights.Set {
	s := rpc.RightsFromTLSState(state)
	if len(s) == 0 || (rpc.RolePolicy{}).CheckTLS(state, "", n.rolesAllowedModelAction(v)) == nil {
		return nil
	}
	return s
}

// mayPredict checks a rights-limited client's right to a model. If model is "", a right to any model is enough.
func (n *Node) mayPredict(ctx context.Context, v serving.Verb, model string) error {
	s := n.clientModelRights(requestTLSState(ctx), v)
	switch {
	case s == nil:
		return nil
	case model == "":
		return s.CheckVerbOnAnyName(rights.Predict)
	}
	return s.Check(rights.Predict, model)
}

// requestKey is the context key for an HTTP request.
type requestKey struct{}

// requestTLSState returns the TLS state of a request over HTTP or gRPC.
func requestTLSState(ctx context.Context) *tls.ConnectionState {
	if r, ok := ctx.Value(requestKey{}).(*http.Request); ok {
		return r.TLS
	}
	return rpc.PeerTLSState(ctx)
}
