package broker

import (
	"log/slog"

	"crypto/tls"

	"github.com/nats-io/nats-server/v2/server"
)

// Permissions lists the NATS subjects, with wildcards, that a connection may use. A subject is denied if Publish or
// Subscribe does not list it, or if PublishDeny does.
type Permissions struct {
	Publish, PublishDeny []string
	Subscribe            []string
}

// authenticator accepts or rejects each new connection and assigns its permissions.
type authenticator struct {
	allow func(tls.ConnectionState) (Permissions, error)
	log   *slog.Logger
}

// Check implements server.Authentication.
func (a *authenticator) Check(c server.ClientAuthentication) bool {
	state := c.GetTLSConnectionState()
	if state == nil {
		// Only in-process connections lack TLS, and they are always allowed.
		return true
	}
	p, err := a.allow(*state)
	if err != nil {
		a.log.Warn("a connection to the stream was refused", "why", err)
		return false
	}
	c.RegisterUser(&server.User{Permissions: &server.Permissions{
		Publish:   &server.SubjectPermission{Allow: p.Publish, Deny: p.PublishDeny},
		Subscribe: &server.SubjectPermission{Allow: p.Subscribe},
	}})
	return true
}
