package broker

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill/internal/net/owner"
)

// ownerOption makes a client show the port's token to a node's embedded server. It wraps the dialer that earlier options have set.
func ownerOption(caller owner.Caller) nats.Option {
	return func(o *nats.Options) error {
		if slices.ContainsFunc(o.Servers, func(url string) bool { return strings.HasPrefix(url, "ws") }) {
			return nil // a WebSocket server sends no greeting by itself
		}
		d := &ownerDialer{caller: caller, next: o.CustomDialer, options: o}
		if d.next == nil {
			d.next = &net.Dialer{Timeout: o.Timeout}
		}
		o.CustomDialer, o.TokenHandler = d, func() string { return d.token }
		return nil
	}
}

// ownerDialer finds the token for each connection. The client library dials, and then asks for the token, in one goroutine.
type ownerDialer struct {
	caller  owner.Caller
	next    nats.CustomDialer
	options *nats.Options
	token   string
}

// Dial implements nats.CustomDialer.
func (d *ownerDialer) Dial(network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), d.options.Timeout)
	defer cancel()
	conn, t, err := d.caller.DialStream(ctx, func(_ context.Context, addr string) (net.Conn, error) { return d.next.Dial(network, addr) }, addr)
	d.token = t.Token
	return conn, err
}
