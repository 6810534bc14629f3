package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"

	"google.golang.org/grpc/peer"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/owner"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// This file decides whom a node without certificates lets in. Package owner has the mechanism.

// guardedPorts holds the guard of each port. All are nil on a node with certificates, and on one that serves an export.
type guardedPorts struct {
	file                            *owner.File
	rpc, gossip, stream, grpc, http *owner.Port
}

// createTokens makes the tokens of a node without certificates. The caller closes n.ports.file.
func (n *Node) createTokens(down *closers) error {
	if n.cfg.Security.TLS() {
		return nil
	}
	f, err := owner.Create(n.cfg.DataDir)
	if err != nil {
		return dataDirWriteError(err)
	}
	down.add(f.Remove)
	policy := owner.Policy{Open: n.cfg.Security.Insecure && n.cfg.Access == "", Shared: n.cfg.caller().Shared}
	n.ports = guardedPorts{
		file: f, rpc: f.NewPort("rpc", policy), gossip: f.NewPort("gossip", policy), stream: f.NewPort(owner.StreamPort, policy),
		grpc: f.NewPort("grpc", policy), http: f.NewPort("http", policy),
	}
	return nil
}

// announce lists a bound port in the file of tokens.
func announce(p *owner.Port, bound, advertised string) error {
	if err := p.Announce(bound, advertised); err != nil {
		return dataDirWriteError(err)
	}
	return nil
}

// caller returns the settings with which this node dials other nodes. Only --insecure lets it reach other machines without certificates.
func (c *Config) caller() owner.Caller {
	if c.Security.Insecure {
		return owner.Caller{Shared: owner.SharedToken(c.GossipKey)}
	}
	return owner.Caller{Strict: !c.Security.TLS()}
}

// checkMayJoin refuses a node whose access rules would shut out the machines that it joins.
func (c *Config) checkMayJoin() error {
	remote := slices.ContainsFunc(c.Join, func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr)
		return !rpc.IsLoopbackHost(host)
	})
	if remote && c.Security.Insecure && c.Access != "" && len(c.GossipKey) == 0 {
		return tidemill.Invalid("with --insecure and --access, nodes on several machines need a gossip key to recognize each other",
			"make one with `openssl rand -hex 32 > gossip.key`, and give all nodes --gossip-key gossip.key")
	}
	return nil
}

// streamAccessForCommands returns the credentials with which the owner's commands reach this node's stream.
func (n *Node) streamAccessForCommands() broker.Access {
	u, err := url.Parse(n.info.Stream)
	if n.cfg.StreamURL != "" || n.broker != nil || err != nil || rpc.IsLoopbackHost(u.Hostname()) {
		return n.cfg.StreamAccess
	}
	return broker.Access{Token: n.cfg.caller().Shared} // another machine hosts the stream
}

// errRowsAreClosed is the refusal of stored values on the ports for predictions.
var errRowsAreClosed = fmt.Errorf("stored values are shown only to the node's owner; send the port's token from the file %q in the data directory, or start the node with --access: %w", owner.FileName, tidemill.ErrDenied)

// checkIsOwner returns an error unless the node's owner has sent a request to a port for predictions, or that port is open.
func (n *Node) checkIsOwner(ctx context.Context) error {
	var isOwner bool
	if r, ok := ctx.Value(requestKey{}).(*http.Request); ok {
		isOwner = n.ports.http.Check(access.RequestToken(r)) == nil || isFromSameUser(r)
	} else {
		p, ok := peer.FromContext(ctx)
		isOwner = n.ports.grpc.Check(rpc.PortToken(ctx)) == nil || (ok && owner.IsSameUser(p.LocalAddr, p.Addr))
	}
	if !isOwner {
		return errRowsAreClosed
	}
	return nil
}

// isFromSameUser reports whether a program of the node's user has sent a request in its own name, and not as a proxy.
func isFromSameUser(r *http.Request) bool {
	if !isLoopbackName(r.Host) || slices.ContainsFunc(proxyHeaders, func(h string) bool { return r.Header.Get(h) != "" }) {
		return false
	}
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	remote, err := net.ResolveTCPAddr("tcp", r.RemoteAddr)
	return err == nil && owner.IsSameUser(local, remote)
}

// serveSignIn makes a browser ask for the token of the HTTP port, which it then sends with the page's requests.
func (n *Node) serveSignIn(w http.ResponseWriter, r *http.Request) {
	if n.access == nil && n.checkIsOwner(r.Context()) != nil {
		w.Header().Set("WWW-Authenticate", `Basic realm="tidemill"`)
		http.Error(w, fmt.Sprintf("Enter any user name. The password is the token in the line http of the file %q in the node's data directory.", owner.FileName), http.StatusUnauthorized)
		return
	}
	w.Header().Set("Location", "../") // relative, for a proxy's path prefix
	w.WriteHeader(http.StatusSeeOther)
}
