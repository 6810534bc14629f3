package node

import (
	"context"
	"fmt"
	"net/http"
	"path"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/access"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/serving/kserve"
	"github.com/tidemill/tidemill/serving/oip"
	"github.com/tidemill/tidemill/serving/openapi"
	"github.com/tidemill/tidemill/serving/tfs"
)

// policy says who may call what between nodes. What is not here is refused to everybody, and a
// test walks all methods there are: one that is added comes with its line. A certificate without a fitting role may have rights (grpc_rights.go).
func (n *Node) policy() rpc.Policy {
	return rpc.Policy{
		Plain: !n.cfg.Security.TLS(),
		Allow: map[string][]string{
			"/tidemill.store.v1.Store/Put":    {RolePS, RoleTrainer, RoleStream},                                         // see mayWrite
			"/tidemill.store.v1.Store/Get":    {RolePS, RoleTrainer, RoleServing, RoleWorker, RoleStream, rpc.RoleAdmin}, // see mayRead; rebuild reads
			"/tidemill.store.v1.Store/List":   {RolePS, RoleTrainer, RoleServing, rpc.RoleAdmin},
			"/tidemill.store.v1.Store/Stat":   {RolePS, RoleTrainer, RoleServing, rpc.RoleAdmin},
			"/tidemill.store.v1.Store/Delete": {RoleTrainer},

			"/tidemill.ps.v1.PS/Pull":      {RoleWorker},
			"/tidemill.ps.v1.PS/Push":      {RoleWorker},
			"/tidemill.ps.v1.PS/PullParts": {RoleWorker},
			"/tidemill.ps.v1.PS/PushParts": {RoleWorker},
			"/tidemill.ps.v1.PS/Fence":     {RoleWorker},
			"/tidemill.ps.v1.PS/Snapshot":  {RoleTrainer},
			"/tidemill.ps.v1.PS/Changes":   {RoleTrainer},
			"/tidemill.ps.v1.PS/Status":    {RoleTrainer},
			"/tidemill.ps.v1.PS/Adopt":     {RoleTrainer},
			"/tidemill.ps.v1.PS/Copy":      {RolePS},

			"/tidemill.trainer.v1.Trainer/Link": {RoleWorker},
			commandMethod:                       {rpc.RoleAdmin, RoleTrainer}, // trainers pass commands on to the leader

			"/tidemill.trainer.v1.Jobs/Submit":          {rpc.RoleAdmin, RoleTrainer}, // nodes pass on to the leader what they are told
			"/tidemill.trainer.v1.Jobs/Import":          {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Needs":           {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Upload":          {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/List":            {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Get":             {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Watch":           {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Spec":            {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Events":          {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Pause":           {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Resume":          {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Stop":            {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Delete":          {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Replay":          {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Savepoint":       {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Savepoints":      {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/DeleteSavepoint": {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.trainer.v1.Jobs/Members":         {rpc.RoleAdmin, RoleTrainer},

			"/tidemill.topics.v1.Topics/List":     {rpc.RoleAdmin},
			"/tidemill.topics.v1.Topics/Describe": {rpc.RoleAdmin},
			"/tidemill.topics.v1.Topics/Delete":   {rpc.RoleAdmin},
			"/tidemill.topics.v1.Topics/Produce":  {rpc.RoleAdmin},
			"/tidemill.topics.v1.Topics/Create":   {rpc.RoleAdmin},
			"/tidemill.topics.v1.Topics/Evolve":   {rpc.RoleAdmin},
			"/tidemill.topics.v1.Topics/Append":   {rpc.RoleAdmin},
			"/tidemill.topics.v1.Topics/LastKey":  {rpc.RoleAdmin},

			"/tidemill.judge.v1.Judge/Versions": {rpc.RoleAdmin, RoleTrainer}, // nodes pass on what they are asked
			"/tidemill.judge.v1.Judge/Explain":  {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.judge.v1.Judge/Promote":  {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.judge.v1.Judge/Rollback": {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.judge.v1.Judge/Watch":    {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.judge.v1.Judge/Label":    {rpc.RoleAdmin, RoleTrainer},
			"/tidemill.judge.v1.Judge/Follow":   {RoleServing},
		},
	}
}

// protocols are those of the clients who ask for predictions. Each declares what it answers: what is in none of them is refused.
func protocols(s *serving.Server) []serving.Protocol {
	return []serving.Protocol{s.Common(), oip.New(s), tfs.New(s), kserve.New(s), openapi.New(s)}
}

// clients says who may do something with models. Probes have no certificates.
func (n *Node) clients(v serving.Verb) []string {
	if n.cfg.OpenPredictions || v == serving.Probe {
		return []string{rpc.Anyone}
	}
	return []string{rpc.RoleClient, rpc.RoleAdmin}
}

// predictionPolicy says who may call what on the port of predictions.
func (n *Node) predictionPolicy() rpc.Policy {
	p := rpc.Policy{Plain: !n.cfg.Security.TLS(), Allow: map[string][]string{}}
	for _, proto := range protocols(n.serving) {
		for method, verb := range proto.Methods {
			p.Allow[method] = n.clients(verb)
		}
	}
	return p
}

// admit refuses calls before their message is read: those of strangers, and requests for predictions that come too late.
func (n *Node) admit(s *serving.Server) func(context.Context, string) (context.Context, error) {
	authorize, predicts := n.authorize(s), map[string]bool{}
	for _, p := range protocols(s) {
		for method, verb := range p.Methods {
			predicts[method] = verb == serving.Predict
		}
	}
	return func(ctx context.Context, method string) (context.Context, error) {
		if _, known := predicts[method]; !known {
			return ctx, nil // there is no such method, which gRPC says best
		}
		if err := authorize(ctx, method); err != nil {
			return ctx, err
		}
		if predicts[method] {
			return s.Admit(ctx, "grpc", "")
		}
		return ctx, nil
	}
}

// mayWrite decides on one blob that somebody puts into the store of this node or deletes.
func mayWrite(ctx context.Context, p rpc.Policy, name string) error {
	return p.Check(ctx, fmt.Sprintf("writing %.200q", name), writers(name))
}

// mayRead decides on one blob that somebody reads from the store of this node.
func mayRead(ctx context.Context, p rpc.Policy, name string) error {
	return p.Check(ctx, fmt.Sprintf("reading %.200q", name), readers(name))
}

// readers says who may read a blob: a worker the graphs that it trains, with the records beside them,
// and nothing that training made; the node with the stream whose store it is.
func readers(name string) []string {
	all := []string{RolePS, RoleTrainer, RoleServing, rpc.RoleAdmin}
	if name == clusterBlob {
		return append(all, RoleStream)
	}
	if ok, _ := path.Match("graphs/*", name); ok && path.Clean(name) == name {
		all = append(all, RoleWorker)
	}
	return all
}

// writers says who may write a blob: a parameter server its parts of snapshots, and nothing
// that makes them count; the node with the stream the cluster's name, and nothing else.
func writers(name string) []string {
	if name == clusterBlob {
		return []string{RoleTrainer, RoleStream}
	}
	if ok, _ := path.Match("jobs/*/snapshot/*/*", name); ok && path.Clean(name) == name && path.Base(name) != "manifest.json" {
		return []string{RoleTrainer, RolePS}
	}
	return []string{RoleTrainer}
}

// guard lets through who has one of the roles that a request needs.
func (n *Node) guard(h http.Handler, roles func(*http.Request) []string) http.Handler {
	p := rpc.Policy{Plain: !n.cfg.Security.TLS()}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := p.CheckTLS(r.TLS, r.URL.Path, roles(r))
		if n.access != nil {
			err = n.access.Check(r.Context(), access.Watch, "")
		}
		if err != nil {
			serving.Refuse(w, err)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// relay refuses to pass a command on under the name of a node that may not give commands.
func (n *Node) relay() error {
	if !n.cfg.Security.TLS() || n.cfg.has(RoleTrainer) {
		return nil
	}
	return fmt.Errorf("this node has no role trainer and may not pass commands on; give --server of one that has: %w", tidemill.ErrDenied)
}
