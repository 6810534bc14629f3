package broker

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tidemill/tidemill"
)

// oldestServer is the oldest supported NATS server. Leases need the per-message TTLs of 2.11. At a restart, 2.11.0 and 2.11.1 purge a
// stream that still has the message with its configured first sequence number, which loses the job records and restored topics.
// Python's server_version.py has the same rule. The step restarts of .ci/run reads this line.
const oldestServer = "2.11.2"

// parseVersion returns the major, minor and patch number of a version, followed by -1 for a pre-release and by 0 for a release.
func parseVersion(text string) (v []int, ok bool) {
	v = make([]int, 4)
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "v"), "+")
	if strings.Contains(text, "-") {
		v[3] = -1
	}
	n, _ := fmt.Sscanf(text, "%d.%d.%d", &v[0], &v[1], &v[2])
	return v, n >= 2
}

// checkServerVersion returns an error if the server at addr is too old. A version that cannot be parsed is taken for a custom build,
// and is accepted.
func checkServerVersion(addr, version string) error {
	oldest, _ := parseVersion(oldestServer)
	if v, ok := parseVersion(version); !ok || slices.Compare(v, oldest) >= 0 {
		return nil
	}
	return tidemill.Invalid("the NATS server at %s has version %s, which cannot keep a cluster's records safely",
		"Tidemill needs "+oldestServer+" or later: upgrade it, or use a node's own stream", addr, version)
}

// versionCheckingDialer closes the connection to a server that is too old, before the client sends anything. The client library has no
// hook that can refuse a reconnection.
type versionCheckingDialer struct {
	log         *slog.Logger
	connected   atomic.Bool           // whether Dial has returned the connection, so that a refusal can only be logged
	lastRefusal atomic.Pointer[error] // nil if the last server that answered was accepted
}

// Dial implements nats.CustomDialer.
func (d *versionCheckingDialer) Dial(network, addr string) (net.Conn, error) {
	conn, err := net.DialTimeout(network, addr, connectTimeout)
	if err != nil {
		return nil, err
	}
	return &greetedConn{Conn: conn, dialer: d}, nil
}

// checkGreeting checks the line INFO, which a server sends first, and before any TLS handshake. It accepts any other line.
func (d *versionCheckingDialer) checkGreeting(addr string, line []byte) error {
	var info struct{ Version string }
	_ = json.Unmarshal(bytes.TrimPrefix(line, []byte("INFO")), &info)
	err := checkServerVersion(addr, info.Version)
	if err == nil {
		d.lastRefusal.Store(nil)
	} else if d.lastRefusal.Swap(&err) == nil && d.connected.Load() {
		d.log.Error("the stream's server is refused", "err", err)
	}
	return err
}

// greetedConn passes the first line that it reads to its dialer, and fails if the dialer refuses it.
type greetedConn struct {
	net.Conn
	dialer   *versionCheckingDialer // nil once the line is complete
	greeting []byte
}

func (c *greetedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.dialer == nil {
		return n, err
	}
	c.greeting = append(c.greeting, b[:n]...)
	if line, _, complete := bytes.Cut(c.greeting, []byte("\n")); complete {
		if err := c.dialer.checkGreeting(c.RemoteAddr().String(), line); err != nil {
			c.Close()
			return 0, err
		}
		c.dialer, c.greeting = nil, nil
	}
	return n, err
}
