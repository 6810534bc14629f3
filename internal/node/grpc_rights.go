package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"slices"

	"github.com/tidemill/tidemill/internal/rights"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/topics/topicspb"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer/trainerpb"
)

// A need is a function that checks whether a set of rights allows one request message. The node that first receives a
// call checks the rights, and then forwards the call with its own certificate.
type need func(s rights.Set, m any) error

const roleAdmin = "the role " + rpc.RoleAdmin

// filtered is a rights check that allows every call. It is for calls that return a list, from which limited.Reply
// removes the entries that the caller may not see.
func filtered(rights.Set, any) error { return nil }

func managesAnyJob(s rights.Set, _ any) error { return s.CheckAny(rights.Manage) }

func adminOnly(s rights.Set, _ any) error { return s.Lacks(roleAdmin) }

// typed converts f into a rights check that refuses messages of any type other than M.
func typed[M any](f func(rights.Set, M) error) need {
	return func(s rights.Set, m any) error {
		if m, ok := m.(M); ok {
			return f(s, m)
		}
		return s.Lacks(roleAdmin)
	}
}

// on returns a rights check that requires the given verb, such as view or manage, for the name in a request message.
func on[M any](verb string, name func(M) string) need {
	return typed(func(s rights.Set, m M) error { return s.Check(verb, name(m)) })
}

// Interfaces of request messages that name a job, a model or a topic.
type (
	namesJob   interface{ GetJob() string }
	namesModel interface{ GetModel() string }
	namesTopic interface{ GetTopic() string }
)

func onJob(verb string) need   { return on(verb, namesJob.GetJob) }
func onModel(verb string) need { return on(verb, namesModel.GetModel) }
func onTopic(verb string) need { return on(verb, namesTopic.GetTopic) }

// onModelArg returns a rights check that requires the given verb for the model in a command's "model" argument.
func onModelArg(verb string) need {
	return on(verb, func(m *trainerpb.CommandRequest) string { return m.GetArgs()["model"] })
}

func mayProduce(s rights.Set, m *topicspb.Rows) error {
	if m.GetInput() == nil { // later messages carry rows for the topic that the first message named
		return nil
	}
	return s.Check(rights.Produce, m.GetInput().GetTopic())
}

// mayDescribe allows reading a topic's columns and offsets to a caller with any right to that topic.
func mayDescribe(s rights.Set, topic string) error {
	if s.Allows(rights.Train, topic) || s.Allows(rights.Delete, topic) {
		return nil
	}
	return s.Check(rights.Produce, topic)
}

func maySubmit(s rights.Set, m any) error {
	return typed(func(s rights.Set, m *trainerpb.SubmitRequest) error {
		if err := s.CheckAny(rights.Manage); err != nil { // reject callers without any manage right before parsing the file
			return err
		}
		u, err := jobs.UsesOf(&jobs.Submission{YAML: m.GetYaml(), File: m.GetFile(), From: jobs.From{Name: m.GetFrom()}, RivalOf: m.GetRivalOf()})
		if err != nil {
			return err
		}
		if u.Kafka {
			return s.Lacks(roleAdmin + " (a job on Kafka reads files on the nodes)")
		}
		return cmp.Or(each(s, rights.Manage, u.Jobs), each(s, rights.Train, u.Reads), each(s, rights.Produce, u.Fills), each(s, rights.Predict, u.Scores))
	})(s, m)
}

func each(s rights.Set, verb string, names []string) error {
	for _, name := range names {
		if err := s.Check(verb, name); err != nil {
			return err
		}
	}
	return nil
}

func mayImport(s rights.Set, m any) error {
	if err := onModel(rights.Manage)(s, m); err != nil {
		return err
	}
	if m, ok := m.(*trainerpb.ImportRequest); ok && m.GetTopic() == "" { // without a topic, the import uses the model's own topic
		return nil
	}
	return onTopic(rights.Train)(s, m)
}

func mayPreviewImport(s rights.Set, m any) error {
	if r, ok := m.(*trainerpb.ImportRequest); ok && r.GetRowsOf() != "" {
		return s.Lacks(roleAdmin + " (no right allows reading the rows of a topic)")
	}
	return mayImport(s, m)
}

// limits returns the rpc.ServerConfig.Limit function, which lets a caller use its rights for a call that its roles do
// not allow. A caller without rights gets the original refusal.
func limits() func(ctx context.Context, method string, refusal error) (rpc.Limit, error) {
	return func(ctx context.Context, method string, refusal error) (rpc.Limit, error) {
		s := rpc.StateRights(rpc.PeerTLS(ctx))
		if len(s) == 0 || callTable[method].need == nil {
			return nil, refusal
		}
		return &limited{rights: s, method: method}, nil
	}
}

// limited checks the messages of one call against the caller's rights.
type limited struct {
	rights    rights.Set
	method    string
	listsJobs bool // whether the call is a Command with the verb jobs.VerbJobs
}

// Request implements rpc.Limit.
func (l *limited) Request(m any) error {
	if c, ok := m.(*trainerpb.CommandRequest); ok {
		l.listsJobs = c.GetVerb() == jobs.VerbJobs
	}
	if need := entryOf(l.method, m).need; need != nil {
		return need(l.rights, m)
	}
	return adminOnly(l.rights, m)
}

// Reply implements rpc.Limit. It removes the list entries that the caller has no right to see.
func (l *limited) Reply(m any) (err error) {
	switch m := m.(type) {
	case *trainerpb.JobList:
		m.Jobs = slices.DeleteFunc(m.Jobs, func(j *trainerpb.Job) bool { return !l.rights.Allows(rights.View, j.GetJob()) })
	case *topicspb.TopicList:
		m.Topics = slices.DeleteFunc(m.Topics, func(name string) bool { return mayDescribe(l.rights, name) != nil })
	case *trainerpb.CommandReply:
		if l.listsJobs {
			m.Json, err = l.visible(m.GetJson())
		}
	}
	return err
}

// visible removes the jobs that the caller may not view from a JSON list.
func (l *limited) visible(list []byte) ([]byte, error) {
	var all []json.RawMessage
	err := json.Unmarshal(list, &all)
	out, merr := json.Marshal(slices.DeleteFunc(all, func(job json.RawMessage) bool {
		var st struct {
			Job string `json:"job"`
		}
		return json.Unmarshal(job, &st) != nil || !l.rights.Allows(rights.View, st.Job)
	}))
	return out, errors.Join(err, merr)
}

// predictionRights returns the rights that limit which models a client may use. It returns nil if the client's roles or
// the node's settings alone decide.
func (n *Node) predictionRights(state *tls.ConnectionState, v serving.Verb) rights.Set {
	s := rpc.StateRights(state)
	if len(s) == 0 || (rpc.Policy{}).CheckTLS(state, "", n.clients(v)) == nil {
		return nil
	}
	return s
}

// mayPredict checks a rights-limited client's right to a model. If model is "", a right to any model is enough.
func (n *Node) mayPredict(ctx context.Context, v serving.Verb, model string) error {
	s := n.predictionRights(connectionOf(ctx), v)
	switch {
	case s == nil:
		return nil
	case model == "":
		return s.CheckAny(rights.Predict)
	}
	return s.Check(rights.Predict, model)
}

// overTLS is the context key for an HTTP request's TLS state.
type overTLS struct{}

// connectionOf returns the TLS state of a request over HTTP or gRPC.
func connectionOf(ctx context.Context) *tls.ConnectionState {
	if state, ok := ctx.Value(overTLS{}).(*tls.ConnectionState); ok {
		return state
	}
	return rpc.PeerTLS(ctx)
}
