package doctor

import (
	"cmp"
	"crypto/tls"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// checkCertificate validates the certificate of --tls-cert as another node would.
func (e *checker) checkCertificate() {
	const check = "certificate"
	if !e.cfg.Security.TLS() {
		return
	}
	now := e.cfg.Now()
	if err := e.cfg.Security.CheckOwnCert(now, e.dialedHostNames(), nil); err != nil {
		e.addFinding(check, Fail, "%v", "renew or replace the certificate, or correct --tls-cert, --tls-key and --tls-ca", err)
		return
	}
	own, ok, err := e.cfg.Security.ReadOwnCert()
	permits := cmp.Or(strings.Join(own.Roles, ", "), own.Rights.String())
	switch {
	case err != nil:
		e.addFinding(check, Fail, "%v", "correct --tls-cert, --tls-key and --tls-ca", err)
	case !ok:
		e.addFinding(check, OK, "no client certificate; the server's is verified against --tls-ca", "")
	case len(own.Roles)+len(own.Rights) == 0:
		e.addFinding(check, Warn, "it has no role, so it permits nothing", "create one with tidemill certs, or add the URI tidemill://role/ROLE")
	case own.Expires.Sub(now) < rpc.Soon:
		e.addFinding(check, Warn, "for %s; it expires on %s", rpc.RenewalAdvice, permits, timetext.Format(own.Expires))
	default:
		e.addFinding(check, OK, "for %s, until %s", "", permits, timetext.Format(own.Expires))
	}
}

// isAdmin reports whether the certificate of --tls-cert has the role admin.
func (e *checker) isAdmin() bool {
	own, _, err := e.cfg.Security.ReadOwnCert()
	return err == nil && slices.Contains(own.Roles, rpc.RoleAdmin)
}

// checkNodeCertificate warns if the certificate that a node has shown expires soon. state is nil without TLS.
func (e *checker) checkNodeCertificate(state *tls.ConnectionState) {
	if state == nil {
		return
	}
	if end := rpc.PeerExpiry(*state); end.Sub(e.cfg.Now()) < rpc.Soon {
		e.addFinding("node certificate", Warn, "it expires on %s", rpc.RenewalAdvice, timetext.Format(end))
	}
}

// dialedHostNames returns the host names at which other nodes dial the node in the data directory. It returns nil if the
// certificate has none of that node's roles.
func (e *checker) dialedHostNames() []string {
	own, ok, err := e.cfg.Security.ReadOwnCert()
	if err != nil || !ok || !e.known || !slices.ContainsFunc(e.info.Roles, func(r string) bool { return slices.Contains(own.Roles, r) }) {
		return nil
	}
	return rpc.AdvertisedHosts(e.info.RPC)
}
