package broker

import (
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/tidemill/tidemill/internal/net/owner"
)

// Permissions lists the NATS subjects, with wildcards, that a connection may use. A subject is denied if Publish or
// Subscribe does not list it, or if PublishDeny does.
type Permissions struct {
	Publish, PublishDeny []string
	Subscribe            []string
	// Until is the time at which the server closes the connection. The zero time means never.
	Until time.Time
}

// authenticator accepts or rejects each new connection and assigns its permissions.
type authenticator struct {
	allow func(tls.ConnectionState) (Permissions, error)
	port  *owner.Port
	log   *slog.Logger
}

// Check implements server.Authentication.
func (a *authenticator) Check(c server.ClientAuthentication) bool {
	if from := c.RemoteAddress(); from != nil && from.Network() == "pipe" {
		return true // in-process connections are always allowed
	}
	state := c.GetTLSConnectionState()
	if state == nil {
		return a.allow == nil && a.port.Check(c.GetOpts().Token) == nil
	}
	p, err := a.allow(*state)
	if err != nil {
		a.log.Warn("a connection to the stream was refused", "why", err)
		return false
	}
	c.RegisterUser(&server.User{ConnectionDeadline: p.Until, Permissions: &server.Permissions{
		Publish:   &server.SubjectPermission{Allow: p.Publish, Deny: p.PublishDeny},
		Subscribe: &server.SubjectPermission{Allow: p.Subscribe},
	}})
	return true
}
