package broker

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
)

// DialConfig configures a connection to an external server. The zero value is usable.
type DialConfig struct {
	// Name identifies the client in the server's list of connections.
	Name string
	// TLS is called for the TLS configuration of each connection, including reconnections. It is needed for servers
	// that require TLS. If it is nil, the connection is unencrypted.
	TLS func() (*tls.Config, error)
	// Access holds the client's credentials.
	Access Access
	// ReconnectWait is the pause between attempts to reconnect; 0 means 250 ms.
	ReconnectWait time.Duration
	// Refused is how long Dial keeps retrying while no server is listening. If it is 0, Dial retries until the context
	// ends.
	Refused time.Duration
	// Logger receives messages about lost and restored connections; nil discards them.
	Logger *slog.Logger
}

// Dial connects to the NATS server at url, which may list several comma-separated addresses. It retries until ctx ends,
// and logs the failures. It returns tidemill.ErrDenied at once if the server rejects the certificate or credentials,
// and tidemill.ErrInvalid if the server is too old.
//
// The connection reconnects automatically and without limit, but never to a server that is too old. While it is down,
// requests wait for it or fail when their own context ends. The caller must close it.
func Dial(ctx context.Context, url string, cfg DialConfig) (*nats.Conn, error) {
	wait := cfg.ReconnectWait
	if wait <= 0 {
		wait = defaultReconnectWait
	}
	url, access, err := ParseAddresses(url, cfg.Access)
	if err != nil {
		return nil, err
	}
	accessOptions, err := access.natsConnectOptions()
	if err != nil {
		return nil, err
	}
	log := cfg.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	dialer := &versionCheckingDialer{log: log}
	opts := append(connOptions(cfg), nats.SetCustomDialer(dialer))
	opts = append(opts, accessOptions...) // these wrap the dialer
	if cfg.TLS != nil && access.TLS == (AccessTLS{}) {
		secure, err := tlsOption(cfg.TLS)
		if err != nil {
			return nil, err
		}
		opts = append(opts, secure)
	}
	var last error
	began := time.Now()
	for try := 1; ; try++ {
		nc, err := nats.Connect(url, opts...)
		if err == nil {
			if err := checkServerVersion(nc.ConnectedAddr(), nc.ConnectedServerVersion()); err != nil { // the dialer cannot read a WebSocket
				nc.Close()
				return nil, err
			}
			dialer.connected.Store(true)
			return nc, nil
		}
		if refusal := dialer.lastRefusal.Load(); refusal != nil {
			return nil, *refusal
		}
		if errors.Is(err, nats.ErrAuthorization) || errors.Is(err, nats.ErrAuthExpired) || errors.Is(err, nats.ErrAuthRevoked) {
			how := "no credentials were given"
			if access != (Access{TLS: AccessTLS{CA: access.TLS.CA}}) || cfg.TLS != nil {
				how = "see the server's log for the reason"
			}
			return nil, fmt.Errorf("the stream does not let this certificate or these credentials in; %s: %w: %w", how, tidemill.ErrDenied, err)
		}
		if stranger := (x509.UnknownAuthorityError{}); errors.As(err, &stranger) && cfg.TLS == nil {
			return nil, tidemill.Invalid("no authority that this machine trusts has signed the stream's certificate", "give the authority's PEM file with --stream-tls-ca")
		}
		last = err
		if cfg.Refused > 0 && errors.Is(err, nats.ErrNoServers) && time.Since(began) > cfg.Refused {
			return nil, fmt.Errorf("dial the stream: no server is listening at that address: %w", tidemill.ErrUnavailable)
		}
		// Log attempts 1, 2, 4, 8 and so on.
		if try&(try-1) == 0 {
			log.Info("the stream cannot be reached yet; retrying", "attempts", try, "err", err)
		}
		t := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			t.Stop()
			return nil, fmt.Errorf("dial the stream: %w: %w (%w)", tidemill.ErrUnavailable, last, ctx.Err())
		case <-t.C:
		}
	}
}

// tlsOption returns an option that calls config for each connection, so that renewed certificates take effect.
func tlsOption(config func() (*tls.Config, error)) (nats.Option, error) {
	now, err := config()
	if err != nil {
		return nil, err
	}
	base := now.Clone()
	base.Certificates = nil
	base.GetClientCertificate = func(info *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		c, err := config()
		switch {
		case err != nil:
			return nil, err
		case c.GetClientCertificate != nil:
			return c.GetClientCertificate(info)
		case len(c.Certificates) > 0:
			return &c.Certificates[0], nil
		}
		return &tls.Certificate{}, nil // send no client certificate
	}
	return func(o *nats.Options) error {
		o.Secure, o.TLSConfig = true, base
		o.RootCAsCB = func() (*x509.CertPool, error) {
			c, err := config()
			if err != nil {
				return nil, err
			}
			return c.RootCAs, nil
		}
		return nil
	}, nil
}

const (
	defaultReconnectWait = 250 * time.Millisecond
	connectTimeout       = 3 * time.Second
)

func connOptions(cfg DialConfig) []nats.Option {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.ReconnectWait <= 0 {
		cfg.ReconnectWait = defaultReconnectWait
	}
	log := cfg.Logger.With("connection", cfg.Name)
	opts := []nats.Option{
		nats.Name("tidemill " + cfg.Name),
		nats.Timeout(connectTimeout),
		nats.MaxReconnects(-1),
		nats.IgnoreAuthErrorAbort(), // keep reconnecting, because new certificates may be about to be installed
		nats.ReconnectWait(cfg.ReconnectWait),
		nats.ReconnectJitter(cfg.ReconnectWait/4, cfg.ReconnectWait/4),
		nats.PingInterval(10 * time.Second),
		// Limit the queue of each synchronous subscription. There is one subscription per partition being read, and the
		// library's default queue takes half a megabyte.
		nats.SyncQueueLen(4096),
		nats.MaxPingsOutstanding(2),
		// Do not buffer requests while disconnected, because they could be sent minutes later. Such a request must
		// fail, and only its caller can decide whether a retry is safe.
		nats.ReconnectBufSize(-1),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if err != nil {
				log.Warn("stream connection lost", "err", err)
			}
		}),
		nats.ReconnectHandler(func(*nats.Conn) { log.Info("stream connection restored") }),
		nats.ErrorHandler(func(_ *nats.Conn, sub *nats.Subscription, err error) {
			log.Warn("stream connection error", "err", err)
		}),
	}
	return opts
}
