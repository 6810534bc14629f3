package node

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/serving/kserve"
	"github.com/tidemill/tidemill/serving/oip"
	"github.com/tidemill/tidemill/serving/openapi"
	"github.com/tidemill/tidemill/serving/tfs"
)

// policy returns the roles of the gRPC methods in the table of calls. A caller without one of them may have rights (grpc_rights.go).
func (n *Node) policy() rpc.Policy {
	p := rpc.Policy{Plain: !n.cfg.Security.TLS(), Allow: map[string][]string{}}
	for key, e := range callTable {
		if strings.HasPrefix(key, "/") {
			p.Allow[key] = e.roles
		}
	}
	return p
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
			n.auditCall(ctx, rpc.Finished{Method: method, Err: err})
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

// relay refuses to pass a command on under the name of a node that may not give commands.
func (n *Node) relay() error {
	if !n.cfg.Security.TLS() || n.cfg.has(RoleTrainer) {
		return nil
	}
	return fmt.Errorf("this node has no role trainer and may not pass commands on; give --server of one that has: %w", tidemill.ErrDenied)
}
