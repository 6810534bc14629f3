package rpc

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rights"
)

// Soon is the remaining lifetime below which a certificate causes an expiry warning.
const Soon = 14 * 24 * time.Hour

// RenewalAdvice is the remedy for a certificate that has expired or expires soon.
const RenewalAdvice = "run `tidemill certs --renew` with the --dir that holds ca-key.pem, and copy the files that it lists; running nodes reload them"

// CertInfo describes the roles, rights, hosts and expiry of a process's own certificate.
type CertInfo struct {
	Roles   []string
	Rights  rights.Set
	Hosts   []string
	Expires time.Time // when the certificate expires, or its authority in the CA file if that is sooner
	Raw     []byte    // the certificate in DER encoding
}

// ReadOwnCert reads this process's certificate. It returns false if none is configured.
func (s TransportSecurity) ReadOwnCert() (CertInfo, bool, error) {
	if err := s.Validate(); err != nil || s.Cert == "" {
		return CertInfo{}, false, err
	}
	m, err := newCertLoader(s).currentCerts()
	if err != nil {
		return CertInfo{}, false, err
	}
	leaf := m.cert.Leaf
	return CertInfo{Roles: certRoles(leaf), Rights: rights.FromURIs(leaf.URIs), Hosts: namesAndAddresses(leaf), Expires: m.expiry(), Raw: leaf.Raw}, true, nil
}

func namesAndAddresses(c *x509.Certificate) []string {
	hosts := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

// verify returns the chains that lead from the certificate to a trusted authority at the given time.
func (m *loadedCerts) verify(at time.Time) ([][]*x509.Certificate, error) {
	between := x509.NewCertPool()
	for _, der := range m.cert.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			between.AddCert(c)
		}
	}
	return m.cert.Leaf.Verify(x509.VerifyOptions{
		Roots: m.pool, Intermediates: between, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
}

// expiry returns the time at which the certificate, or one that it depends on, expires or has expired.
func (m *loadedCerts) expiry() time.Time {
	if m.pool != nil {
		if chains, err := m.verify(m.cert.Leaf.NotBefore); err == nil {
			return PeerExpiry(tls.ConnectionState{VerifiedChains: chains})
		}
	}
	return m.cert.Leaf.NotAfter
}

// CheckOwnCert reads the files and returns an error if peers would refuse the certificate at time now. That is the case if
// it has expired or is not valid yet, is not signed by an authority in --tls-ca, or lacks one of the given hosts or
// roles. hosts and roles may be empty; a client needs neither.
func (s TransportSecurity) CheckOwnCert(now time.Time, hosts, roles []string) error {
	if err := s.Validate(); err != nil || s.Cert == "" {
		return err
	}
	m, err := newCertLoader(s).currentCerts()
	if err != nil {
		return err
	}
	if err := m.checkValidity(now); err != nil {
		return err
	}
	leaf := m.cert.Leaf
	if m.pool != nil {
		_, err := m.verify(now)
		if unknown := (x509.UnknownAuthorityError{}); errors.As(err, &unknown) {
			return tidemill.Invalid("the certificate of --tls-cert was not signed by an authority of --tls-ca", "give the authority that signed it, beside those of the other nodes")
		} else if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && now.After(invalid.Cert.NotAfter) {
			return tidemill.Invalid("the authority of --tls-ca expired on %s", RenewalAdvice, formatTime(invalid.Cert.NotAfter))
		} else if err != nil {
			return tidemill.Invalid("the certificate of --tls-cert cannot be verified with the authorities of --tls-ca: %s", "make a new one, or a new authority", err)
		}
	}
	for _, h := range hosts {
		if err := leaf.VerifyHostname(h); err != nil {
			own, _, _ := s.ReadOwnCert()
			return tidemill.Invalid("others would dial this node as %s, and the certificate of --tls-cert is for %s",
				"add the host with: tidemill certs --renew --host "+h+", or --advertise a host that it names", h, joinHostsOrNone(own.Hosts))
		}
	}
	have := certRoles(leaf)
	for _, r := range roles {
		if !slices.Contains(have, r) {
			return tidemill.Invalid("this node has role %s, and the certificate of --tls-cert is for %s",
				"use one for the node's roles (tidemill certs --role "+strings.Join(roles, ",")+"), or give --role", r, formatRoles(have))
		}
	}
	return nil
}

func joinHostsOrNone(hosts []string) string {
	if len(hosts) == 0 {
		return "no host"
	}
	return strings.Join(hosts, ", ")
}

// checkValidity returns an error if the certificate has expired or is not valid yet.
func (m *loadedCerts) checkValidity(now time.Time) error {
	if m.cert == nil {
		return nil
	}
	switch leaf := m.cert.Leaf; {
	case now.After(leaf.NotAfter):
		return tidemill.Invalid("the certificate of --tls-cert expired on %s", RenewalAdvice, formatTime(leaf.NotAfter))
	case now.Before(leaf.NotBefore):
		return tidemill.Invalid("the certificate of --tls-cert is not valid before %s, and this machine's clock says %s", "check the clock, or make a new one", formatTime(leaf.NotBefore), formatTime(now))
	}
	return nil
}

// ExplainTLSError rewrites a TLS handshake error as a readable message without addresses. It returns other errors and nil
// unchanged.
func ExplainTLSError(err error) error {
	if err == nil {
		return nil
	}
	if why := explainHandshakeError(err); why != "" {
		return &handshakeError{why, err}
	}
	return err
}

// handshakeError is a readable handshake error that keeps its cause for errors.Is.
type handshakeError struct {
	why string
	err error
}

func (e *handshakeError) Error() string { return e.why }
func (e *handshakeError) Unwrap() error { return e.err }

// explainHandshakeError returns a readable explanation of a handshake error, or "" if it does not recognize the error.
func explainHandshakeError(err error) string {
	var invalid x509.CertificateInvalidError
	var unknown x509.UnknownAuthorityError
	var host x509.HostnameError
	var alert *net.OpError
	var header tls.RecordHeaderError
	switch {
	case errors.Is(err, tidemill.ErrDenied):
		return err.Error()
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		// Package x509 reports both "expired" and "not valid yet" as x509.Expired.
		if c := invalid.Cert; c != nil && !time.Now().After(c.NotAfter) {
			return fmt.Sprintf("the other side's certificate is not valid before %s; check both clocks", formatTime(c.NotBefore))
		} else if c != nil {
			return fmt.Sprintf("the other side's certificate expired on %s; `tidemill certs --renew` renews it", formatTime(c.NotAfter))
		}
		return "the other side's certificate has expired or is not valid yet"
	case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
		return "the other side's certificate is not for this use: it belongs to a client, not to a node"
	case errors.As(err, &unknown):
		return "the other side's certificate was signed by an authority that is not among those of --tls-ca"
	case errors.As(err, &host):
		return "the other side's certificate is for other hosts than the one dialled: " + joinHostsOrNone(certHosts(host.Certificate))
	case errors.As(err, &header):
		return "the other side speaks plain text, not TLS"
	case errors.As(err, &alert) && alert.Op == "remote error": // crypto/tls does not export its alert type, so match the text
		switch alert.Err.Error() {
		case "tls: expired certificate":
			return "the other side says that the certificate shown to it has expired or is not valid yet; `tidemill certs --renew` renews it"
		case "tls: unknown certificate authority":
			return "the other side does not trust the authority of the certificate shown to it"
		case "tls: certificate required":
			return "the other side asks for a certificate; give --tls-cert and --tls-key"
		case "tls: bad certificate", "tls: unsupported certificate":
			return "the other side does not accept the certificate shown to it; its log says why"
		}
	}
	return ""
}

// certHosts returns a certificate's DNS names for an error message. IP addresses are only counted, so that they are not
// disclosed.
func certHosts(c *x509.Certificate) []string {
	if c == nil {
		return nil
	}
	names := slices.Clone(c.DNSNames)
	if len(c.IPAddresses) > 0 {
		names = append(names, fmt.Sprintf("%d addresses", len(c.IPAddresses)))
	}
	return names
}

// AdvertisedHosts returns the distinct hosts of the given addresses. It skips empty and unspecified hosts.
func AdvertisedHosts(addrs ...string) []string {
	var hosts []string
	for _, a := range addrs {
		h, _, err := net.SplitHostPort(a)
		if err != nil || h == "" || slices.Contains(hosts, h) {
			continue
		}
		if ip := net.ParseIP(h); ip != nil && ip.IsUnspecified() {
			continue
		}
		hosts = append(hosts, h)
	}
	return hosts
}
