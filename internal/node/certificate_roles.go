package node

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/serving/kserve"
	"github.com/tidemill/tidemill/serving/oip"
	"github.com/tidemill/tidemill/serving/openapi"
	"github.com/tidemill/tidemill/serving/tfs"
)

// rolesByMethod returns the roles that callTable allows for each gRPC method. A caller without one of them may still have
// rights (grpc_rights.go).
func (n *Node) rolesByMethod() rpc.RolePolicy {
	p := rpc.RolePolicy{Plain: !n.cfg.Security.TLS(), Port: n.ports.rpc, Allow: map[string][]string{}}
	for key, e := range callTable {
		if strings.HasPrefix(key, "/") {
			p.Allow[key] = e.roles
		}
	}
	return p
}

// predictionProtocols returns the prediction protocols. Each declares its methods and routes; any other request is refused.
func predictionProtocols(s *serving.Server) []serving.Protocol {
	return []serving.Protocol{s.Common(), oip.New(s), tfs.New(s), kserve.New(s), openapi.New(s)}
}

// rolesAllowedModelAction returns the certificate roles that may perform the action v on models. Health probes are open to all, because
// they have no certificates.
func (n *Node) rolesAllowedModelAction(v serving.Verb) []string {
	if n.cfg.OpenPredictions || v == serving.Probe {
		return []string{rpc.Anyone}
	}
	return []string{rpc.RoleClient, rpc.RoleAdmin}
}

// rolesByPredictionMethod returns the roles that may call each gRPC method on the prediction port.
func (n *Node) rolesByPredictionMethod() rpc.RolePolicy {
	p := rpc.RolePolicy{Plain: !n.cfg.Security.TLS(), Allow: map[string][]string{}}
	for _, proto := range predictionProtocols(n.serving) {
		for method, verb := range proto.Methods {
			p.Allow[method] = n.rolesAllowedModelAction(verb)
		}
	}
	return p
}

// rpcAdmissionCheck returns a function that rejects calls before their message is read: unauthorized calls, and prediction requests
// that admission control turns away.
func (n *Node) rpcAdmissionCheck(s *serving.Server) func(context.Context, string) (context.Context, error) {
	authorize, predicts := n.predictionRPCAuthorizer(s), map[string]bool{}
	for _, p := range predictionProtocols(s) {
		for method, verb := range p.Methods {
			predicts[method] = verb == serving.Predict
		}
	}
	return func(ctx context.Context, method string) (context.Context, error) {
		if _, known := predicts[method]; !known {
			return ctx, nil // let gRPC report the unknown method
		}
		if err := authorize(ctx, method); err != nil {
			n.auditGRPCCall(ctx, rpc.FinishedCall{Method: method, Err: err})
			return ctx, err
		}
		if predicts[method] {
			return s.Admit(ctx, "grpc", "")
		}
		return ctx, nil
	}
}

// mayWriteBlob checks whether the caller may write or delete a blob in this node's store.
func mayWriteBlob(ctx context.Context, p rpc.RolePolicy, name string) error {
	return p.Check(ctx, fmt.Sprintf("writing %.200q", name), blobWriterRoles(name))
}

// mayReadBlob checks whether the caller may read a blob from this node's store.
func mayReadBlob(ctx context.Context, p rpc.RolePolicy, name string) error {
	return p.Check(ctx, fmt.Sprintf("reading %.200q", name), blobReaderRoles(name))
}

// blobReaderRoles returns the roles that may read a blob. Workers may read only the files under graphs/, not the results of
// training. Role stream may read only the cluster's name and segments. Parameter servers may read no rows, and so no segments.
func blobReaderRoles(name string) []string {
	if _, ok := segment.ParseName(name); ok {
		return []string{RoleStream, RoleTrainer, rpc.RoleAdmin}
	}
	if strings.HasPrefix(path.Join("/", name), "/"+segment.Prefix) {
		return []string{RoleTrainer}
	}
	all := []string{RolePS, RoleTrainer, RoleServing, rpc.RoleAdmin}
	if name == clusterBlob {
		return append(all, RoleStream)
	}
	if ok, _ := path.Match("graphs/*", name); ok && path.Clean(name) == name {
		all = append(all, RoleWorker)
	}
	return all
}

// blobWriterRoles returns the roles that may write a blob. Parameter servers may write only their snapshot parts, not the
// manifests that commit them. Role stream may write only the cluster's name and segments.
func blobWriterRoles(name string) []string {
	if _, isSegment := segment.ParseName(name); isSegment || name == clusterBlob {
		return []string{RoleTrainer, RoleStream}
	}
	if ok, _ := path.Match("jobs/*/snapshot/*/*", name); ok && path.Clean(name) == name && path.Base(name) != "manifest.json" {
		return []string{RoleTrainer, RolePS}
	}
	return []string{RoleTrainer}
}

// checkMayForwardCommands returns an error if this node's certificate does not allow it to forward commands.
func (n *Node) checkMayForwardCommands() error {
	if !n.cfg.Security.TLS() || n.cfg.hasRole(RoleTrainer) {
		return nil
	}
	return fmt.Errorf("this node has no role trainer and may not pass commands on; give --server of one that has: %w", tidemill.ErrDenied)
}
