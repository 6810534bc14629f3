package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/owner"
)

// Anyone is the role in a RolePolicy that matches every connected peer.
const Anyone = "*"

// RolePolicy lists the roles that may call each method. Methods that it does not list are refused.
type RolePolicy struct {
	// Allow maps a full method ("/package.Service/Method") to the roles that may call it. There
	// is no rule for a whole service: a method that is added later is refused until it has one.
	Allow map[string][]string
	// Plain lets peers without TLS act as any role. Set it if the server itself has no certificate, that is, on
	// loopback or with --insecure.
	Plain bool
	// Port, if set, limits Plain to the gRPC callers that it admits.
	Port *owner.Port
}

// Authorize checks the caller's roles against p.Allow. It can be used as ServerConfig.Authorize.
func (p RolePolicy) Authorize(ctx context.Context, fullMethod string) error {
	allowed, ok := p.Allow[fullMethod]
	if !ok {
		return fmt.Errorf("%s is not allowed to anyone on this server: %w", fullMethod, tidemill.ErrDenied)
	}
	return p.Check(ctx, fullMethod, allowed)
}

// Check returns an error unless the caller has one of the allowed roles. Unlike Authorize, it does not consult p.Allow.
// The argument what describes the requested operation, for the error message.
func (p RolePolicy) Check(ctx context.Context, what string, allowed []string) error {
	if slices.Contains(allowed, Anyone) {
		return nil
	}
	roles, secure := peerRoles(ctx)
	if !secure && p.Plain {
		return p.Port.Check(PortToken(ctx))
	}
	return requireAllowedRole(what, allowed, roles)
}

// CheckTLS is like Check, for a connection outside gRPC. state is nil for plain text.
func (p RolePolicy) CheckTLS(state *tls.ConnectionState, what string, allowed []string) error {
	switch {
	case slices.Contains(allowed, Anyone):
		return nil
	case state == nil && p.Plain:
		return nil
	case state == nil:
		return requireAllowedRole(what, allowed, nil)
	}
	return requireAllowedRole(what, allowed, RolesFromTLSState(*state))
}

func requireAllowedRole(what string, allowed, roles []string) error {
	for _, r := range roles {
		if slices.Contains(allowed, r) {
			return nil
		}
	}
	if len(roles) == 0 {
		return fmt.Errorf("%s needs a certificate for one of the roles %s, and the caller shows none: %w",
			what, strings.Join(allowed, ", "), tidemill.ErrDenied)
	}
	return fmt.Errorf("%s needs a certificate for one of the roles %s, and the caller's is for %s: %w",
		what, strings.Join(allowed, ", "), strings.Join(roles, ", "), tidemill.ErrDenied)
}

// peerRoles returns the roles in the verified certificate of the call's peer, and reports whether the connection uses TLS.
func peerRoles(ctx context.Context) (roles []string, secure bool) {
	state := PeerTLSState(ctx)
	if state == nil {
		return nil, false
	}
	return RolesFromTLSState(*state), true
}

// RolesFromTLSState returns the roles in the verified certificate of a connection's peer.
func RolesFromTLSState(state tls.ConnectionState) []string {
	if len(state.VerifiedChains) == 0 {
		return nil
	}
	return certRoles(state.PeerCertificates[0])
}

// certRoles returns the roles that a certificate names.
func certRoles(cert *x509.Certificate) []string {
	var roles []string
	for _, u := range cert.URIs {
		if role, ok := strings.CutPrefix(u.Path, "/"); ok && u.Scheme == "tidemill" && u.Host == "role" && role != "" {
			roles = append(roles, role)
		}
	}
	return roles
}
