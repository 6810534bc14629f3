package broker

import (
	"cmp"
	"crypto/tls"
	"log/slog"
	"net"
	"strconv"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/owner"
)

// Default values of the fields of Config.
const (
	DefaultMaxMemory    = 64 << 20
	DefaultMaxStore     = 8 << 30
	DefaultStartTimeout = 5 * time.Minute
)

// MaxPayload is the size of the largest message that the broker accepts, in bytes.
const MaxPayload = 8 << 20

// Config configures a Broker. Dir is required.
type Config struct {
	// Dir is the store's directory, which is created if necessary. Only one broker at a time may use it.
	Dir string
	// Listen is the host:port to listen on, or "" to allow only in-process connections. An empty host means the
	// loopback address, and port 0 selects a free port.
	Listen string
	// MaxMemory bounds memory-storage streams and buckets, in bytes; 0 means 64 MiB.
	MaxMemory int64
	// MaxStore limits the disk space of topics, in bytes; 0 means 8 GiB. Topics reserve parts of it as they grow. At
	// the limit they reject new rows and keep their existing ones, but records can still be written. Broker.SetStorageLimit
	// changes the limit.
	MaxStore int64
	// TLS, if set, is required for every connection from outside the process.
	TLS *tls.Config
	// Allow, if set, returns the permissions of an external connection, based on its TLS state. An error is logged and
	// rejects the connection. Allow requires TLS. If it is nil, an admitted connection may do everything, as
	// in-process connections always may.
	Allow func(tls.ConnectionState) (Permissions, error)
	// Port, if set, decides which external connections are admitted without TLS. The caller announces it after Start.
	Port *owner.Port
	// Guard checks the store at each start. It may be nil only for a store that is new, or whose loss does not matter.
	Guard Guard
	// StartTimeout bounds opening the store, which takes about a second per GB after a
	// crash; 0 means 5 minutes.
	StartTimeout time.Duration
	// Unsynced turns off syncing of writes, to fill a new store quickly. The caller must sync the files after closing
	// the broker.
	Unsynced bool
	// Logger receives the server's log output; nil discards it.
	Logger *slog.Logger
}

func (c *Config) validate() (host string, port int, err error) {
	if c.Dir == "" {
		return "", 0, tidemill.Invalid("the broker has no folder", "set Dir")
	}
	if c.MaxMemory < 0 || c.MaxStore < 0 || c.StartTimeout < 0 {
		return "", 0, tidemill.Invalid("a limit of the broker is negative", "use 0 for the default")
	}
	c.MaxMemory = cmp.Or(c.MaxMemory, DefaultMaxMemory)
	c.MaxStore = cmp.Or(c.MaxStore, DefaultMaxStore)
	c.StartTimeout = cmp.Or(c.StartTimeout, DefaultStartTimeout)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Allow != nil && c.TLS == nil {
		return "", 0, tidemill.Invalid("permissions by certificate require TLS", "set TLS")
	}
	if c.Listen == "" {
		return "", 0, nil
	}
	h, p, serr := net.SplitHostPort(c.Listen)
	if serr != nil {
		return "", 0, tidemill.Invalid("listen address %q is not host:port", "such as 127.0.0.1:4222 or :0", c.Listen)
	}
	port, perr := strconv.Atoi(p)
	if perr != nil || port < 0 || port > 65535 {
		return "", 0, tidemill.Invalid("port %q in listen address %q", "use 0 to 65535", p, c.Listen)
	}
	h = cmp.Or(h, "127.0.0.1")
	port = cmp.Or(port, -1) // the NATS server uses -1 to request a free port
	return h, port, nil
}
