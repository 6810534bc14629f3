package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// TransportSecurity holds a process's own certificate and the authorities that it trusts, as PEM files that are reloaded when
// they change. The zero value means plain text, which is allowed only on loopback.
type TransportSecurity struct {
	Cert string // file with this process's certificate and its intermediates; it determines the process's roles
	Key  string // file with the certificate's private key
	CA   string // file with the trusted certificate authorities
	// Insecure allows plain text beyond loopback.
	Insecure bool
	// Logger receives a warning if changed files cannot be used; the previous ones then stay in use. By default, logs
	// are discarded.
	Logger *slog.Logger
}

// ClientCertPolicy specifies whether a server requires client certificates.
type ClientCertPolicy int

const (
	// RequireClientCerts refuses connections without a certificate signed by the CA. It is used between nodes.
	RequireClientCerts ClientCertPolicy = iota
	// AcceptClientCerts verifies a client certificate if one is offered. Clients without one can connect, and the
	// policy decides which calls they may make.
	AcceptClientCerts
)

// TLS reports whether any certificate is configured.
func (s TransportSecurity) TLS() bool { return s.Cert != "" || s.Key != "" || s.CA != "" }

// Validate rejects contradictory settings. It does not read the files.
func (s TransportSecurity) Validate() error {
	switch {
	case (s.Cert == "") != (s.Key == ""):
		return tidemill.Invalid("a certificate and its key come together, and one is missing", "give both --tls-cert and --tls-key")
	case s.Insecure && s.TLS():
		return tidemill.Invalid("certificates are given together with --insecure", "drop one of them")
	}
	return nil
}

// CheckPlaintextListen returns an error if listening on addr, "host:port", would let other machines connect in plain text,
// unless Insecure is set.
func (s TransportSecurity) CheckPlaintextListen(addr string) error {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return tidemill.Invalid("%.80q is not an address to listen on", "give HOST:PORT, or :0 for any free port", addr)
	}
	if s.Cert != "" || s.Insecure || IsLoopbackHost(host) {
		return nil
	}
	return tidemill.Invalid("%s would be reachable from other machines in plain text",
		"give --tls-cert, --tls-key and --tls-ca, listen on 127.0.0.1, or accept it with --insecure", addr)
}

// IsLoopbackHost reports whether host, a name or an IP address, is reachable only from this machine. An empty host means all
// interfaces.
func IsLoopbackHost(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

// ServerTLS returns a TLS server configuration, or nil if there is no certificate. It requires TLS 1.3 or later.
func (s TransportSecurity) ServerTLS(clients ClientCertPolicy) (*tls.Config, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	if s.Cert == "" {
		if s.CA != "" {
			return nil, tidemill.Invalid("a server needs a certificate of its own, and only a CA is given", "give --tls-cert and --tls-key")
		}
		return nil, nil
	}
	auth := tls.RequireAndVerifyClientCert
	switch {
	case clients == AcceptClientCerts && s.CA == "":
		auth = tls.NoClientCert
	case clients == AcceptClientCerts:
		auth = tls.VerifyClientCertIfGiven
	case s.CA == "":
		return nil, tidemill.Invalid("the certificates of other nodes cannot be checked without a CA", "give --tls-ca")
	}
	files := newCertLoader(s)
	if _, err := files.currentCerts(); err != nil {
		return nil, err
	}
	protos := []string{"h2", "http/1.1"}
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: protos,
		// A resumed session would keep trusting an authority that was removed from the files.
		SessionTicketsDisabled: true,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			m, err := files.currentCerts()
			if err != nil {
				return nil, err
			}
			return &tls.Config{
				MinVersion: tls.VersionTLS13, NextProtos: protos, SessionTicketsDisabled: true,
				Certificates: []tls.Certificate{*m.cert}, ClientCAs: m.pool, ClientAuth: auth,
			}, nil
		},
		// crypto/tls requires a certificate here, although GetConfigForClient selects the actual one.
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			m, err := files.currentCerts()
			if err != nil {
				return nil, err
			}
			return m.cert, nil
		},
	}, nil
}

// ClientTLS returns a function that builds a TLS client configuration from the current files for each new connection.
// It returns nil if no files are configured. Without a CA, the client trusts the system's authorities. If roles are
// given, the server's certificate must have one of them.
func (s TransportSecurity) ClientTLS(roles ...string) (func() (*tls.Config, error), error) {
	if err := s.Validate(); err != nil || !s.TLS() {
		return nil, err
	}
	files := newCertLoader(s)
	if _, err := files.currentCerts(); err != nil {
		return nil, err
	}
	return func() (*tls.Config, error) {
		m, err := files.currentCerts()
		if err != nil {
			return nil, err
		}
		return m.clientConfig(roles), nil
	}, nil
}

// ServerCredentials returns the credentials for NewServer, which are plain text if there is no certificate. Failed
// handshakes are logged, at most once a minute per reason.
func (s TransportSecurity) ServerCredentials(clients ClientCertPolicy) (credentials.TransportCredentials, error) {
	cfg, err := s.ServerTLS(clients)
	if err != nil {
		return nil, err
	}
	if cfg == nil {
		return insecure.NewCredentials(), nil
	}
	creds := expiringCredentials{credentials.NewTLS(cfg)}
	return &handshakeLoggingCredentials{creds, newRefusalLogger(s.Logger)}, nil
}

// ClientCredentials returns the credentials for Dial, which are plain text if no files are configured. Each connection
// uses the current files. If roles are given, the server's certificate must have one of them.
func (s TransportSecurity) ClientCredentials(roles ...string) (credentials.TransportCredentials, error) {
	config, err := s.ClientTLS(roles...)
	if err != nil {
		return nil, err
	}
	if config == nil {
		return insecure.NewCredentials(), nil
	}
	now, err := config()
	if err != nil {
		return nil, err
	}
	return &reloadingCredentials{TransportCredentials: credentials.NewTLS(now), config: config}, nil
}

// reloadingCredentials are client credentials that check the files for changes before each handshake.
type reloadingCredentials struct {
	credentials.TransportCredentials
	config func() (*tls.Config, error)
}

func (f *reloadingCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	cfg, err := f.config()
	if err != nil {
		return nil, nil, err
	}
	c, info, err := credentials.NewTLS(cfg).ClientHandshake(ctx, authority, conn)
	if err != nil {
		return nil, nil, ExplainTLSError(err)
	}
	return &tlsErrorExplainingConn{c}, info, nil
}

// tlsErrorExplainingConn is a connection whose errors explain why the server refused the client's certificate. In TLS 1.3 the
// client's handshake succeeds regardless, and the refusal shows up only in the first read or write.
type tlsErrorExplainingConn struct{ net.Conn }

func (e *tlsErrorExplainingConn) Read(b []byte) (int, error) {
	n, err := e.Conn.Read(b)
	return n, ExplainTLSError(err)
}

func (e *tlsErrorExplainingConn) Write(b []byte) (int, error) {
	n, err := e.Conn.Write(b)
	if err == nil {
		return n, nil
	}
	// The connection is lost, but the alert that the server sent before closing it can still be read.
	var one [1]byte
	if derr := e.SetReadDeadline(time.Now().Add(time.Second)); derr == nil {
		if _, rerr := e.Conn.Read(one[:]); rerr != nil {
			if alert := ExplainTLSError(rerr); alert != rerr {
				return n, alert
			}
		}
	}
	return n, ExplainTLSError(err)
}

func (f *reloadingCredentials) Clone() credentials.TransportCredentials {
	return &reloadingCredentials{TransportCredentials: f.TransportCredentials.Clone(), config: f.config}
}

// loadedCerts is an immutable, consistent snapshot of the certificate files. cert and pool may be nil.
type loadedCerts struct {
	cert *tls.Certificate
	pool *x509.CertPool
}

func (m *loadedCerts) clientConfig(roles []string) *tls.Config {
	cfg := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: m.pool}
	if m.cert != nil {
		// Always present the certificate, even to a server that does not trust its authority, so that the server
		// reports the real reason. With Config.Certificates, the client would send none in that case.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return m.cert, nil }
	}
	if len(roles) > 0 {
		// This callback runs after the chain and the host name have been verified.
		cfg.VerifyConnection = func(state tls.ConnectionState) error {
			have := RolesFromTLSState(state)
			for _, r := range have {
				if slices.Contains(roles, r) {
					return nil
				}
			}
			return fmt.Errorf("the other side's certificate is for %s, and %s is needed: %w", formatRoles(have), strings.Join(roles, " or "), tidemill.ErrDenied)
		}
	}
	return cfg
}

// formatRoles formats roles for an error message.
func formatRoles(roles []string) string {
	if len(roles) == 0 {
		return "no role"
	}
	return strings.Join(roles, ", ")
}

// certLoader loads the certificate files, and reloads them when their modification times or sizes change. It checks at most
// once a second.
type certLoader struct {
	sec TransportSecurity

	mu        sync.Mutex
	checkedAt time.Time
	stamps    [3]modTimeAndSize
	current   *loadedCerts
}

type modTimeAndSize struct {
	mod  time.Time
	size int64
}

const checkEvery = time.Second

func newCertLoader(s TransportSecurity) *certLoader {
	if s.Logger == nil {
		s.Logger = slog.New(slog.DiscardHandler)
	}
	return &certLoader{sec: s}
}

func (f *certLoader) currentCerts() (*loadedCerts, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.current != nil && time.Since(f.checkedAt) < checkEvery {
		return f.current, nil
	}
	f.checkedAt = time.Now()
	stamps, changed := f.statFiles()
	if f.current != nil && !changed {
		return f.current, nil
	}
	m, err := f.read()
	if err == nil && f.current != nil {
		// A reload must not replace a working certificate with one that is expired or not valid yet. At startup,
		// CheckOwnCert reports that problem instead.
		err = m.checkValidity(time.Now())
	}
	switch {
	case err == nil:
		// The files' sizes and modification times were recorded before reading, so the next check detects a change
		// during the read.
		f.current, f.stamps = m, stamps
	case f.current == nil:
		return nil, err
	default:
		f.sec.Logger.Warn("changed certificates cannot be used; keeping the previous ones", "error", err)
	}
	return f.current, nil
}

func (f *certLoader) statFiles() (stamps [3]modTimeAndSize, changed bool) {
	for i, name := range []string{f.sec.Cert, f.sec.Key, f.sec.CA} {
		if name == "" {
			continue
		}
		if fi, err := os.Stat(name); err == nil {
			stamps[i] = modTimeAndSize{fi.ModTime(), fi.Size()}
		}
	}
	return stamps, stamps != f.stamps
}

func (f *certLoader) read() (*loadedCerts, error) {
	m := &loadedCerts{}
	if f.sec.Cert != "" {
		cert, err := tls.LoadX509KeyPair(f.sec.Cert, f.sec.Key)
		if err != nil {
			return nil, fmt.Errorf("the certificate and key of --tls-cert and --tls-key cannot be used: %w: %w", tidemill.ErrInvalid, errtext.WithoutPath(err))
		}
		m.cert = &cert
	}
	if f.sec.CA != "" {
		pem, err := os.ReadFile(f.sec.CA)
		if err != nil {
			return nil, fmt.Errorf("the CA of --tls-ca cannot be read: %w: %w", tidemill.ErrInvalid, errtext.WithoutPath(err))
		}
		m.pool = x509.NewCertPool()
		if !m.pool.AppendCertsFromPEM(pem) {
			return nil, tidemill.Invalid("the file of --tls-ca holds no certificate", "give a PEM file of the authority that signed the nodes' certificates")
		}
	}
	return m, nil
}
