package rpc

import (
	"errors"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/net/owner"
)

// UnresponsiveAdvice is the remedy for a node that accepts connections, but does not answer.
const UnresponsiveAdvice = "check whether its process is suspended or its machine is overloaded, and restart it if that lasts"

// unresponsive is the message of a call to such a node.
const unresponsive = "the other side accepts connections, but does not answer in time"

// IsUnresponsive reports whether a call has failed because a node accepted a connection and then stayed silent.
func IsUnresponsive(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && strings.Contains(e.Message, unresponsive)
}

// reportsSilence reports whether a message of gRPC means that the peer stayed silent: in the greeting or the TLS handshake, before its first
// HTTP/2 frame, or after a keep-alive ping. gRPC reports these causes only as text.
func reportsSilence(message string) bool {
	has := func(text string) bool { return strings.Contains(message, text) }
	connecting := has("authentication handshake failed") || has("server preface")
	// gRPC closes the connection itself when its time to connect is over.
	timedOut := slices.ContainsFunc([]string{"deadline exceeded", "i/o timeout", "use of closed network connection"}, has)
	return (connecting && timedOut) || has("keepalive ping failed") || has(owner.ErrSilent.Error())
}
