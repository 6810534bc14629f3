package doctor

import (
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
		e.addFinding(check, Fail, "%v", "create a new certificate, or correct --tls-cert, --tls-key and --tls-ca", err)
		return
	}
	own, ok, err := e.cfg.Security.ReadOwnCert()
	switch {
	case err != nil:
		e.addFinding(check, Fail, "%v", "correct --tls-cert, --tls-key and --tls-ca", err)
	case !ok:
		e.addFinding(check, OK, "no client certificate; the server's is verified against --tls-ca", "")
	case len(own.Roles) == 0:
		e.addFinding(check, Warn, "it has no role, so it permits nothing", "create one with tidemill certs, or add the URI tidemill://role/ROLE")
	case own.Expires.Sub(now) < rpc.Soon:
		e.addFinding(check, Warn, "for %s; it expires on %s", "replace its files; running nodes reload them", strings.Join(own.Roles, ", "), timetext.Format(own.Expires))
	default:
		e.addFinding(check, OK, "for %s, until %s", "", strings.Join(own.Roles, ", "), timetext.Format(own.Expires))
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
