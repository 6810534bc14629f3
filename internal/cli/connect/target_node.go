package connect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/owner"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
)

const (
	// DialTimeout is how long a command tries to reach a node before it gives up.
	DialTimeout = 10 * time.Second
	// refusedTimeout replaces DialTimeout for a read-only command if the stream refuses the connection.
	refusedTimeout = 3 * time.Second
	// ReadyTimeout is how long a command waits for a cluster that is electing its leader.
	ReadyTimeout = 20 * time.Second
	// CallTimeout is the time limit of one call. It is long because pausing and savepoints wait for a barrier.
	CallTimeout = 2 * time.Minute
)

// defaultDataDir returns $TIDEMILL_DATA_DIR if that is set, or else the folder tidemill in the user's configuration folder.
// If the user has no such folder, it returns ./tidemill-data.
func defaultDataDir() string {
	if dir := os.Getenv("TIDEMILL_DATA_DIR"); dir != "" {
		return dir
	}
	if dir, err := os.UserConfigDir(); err == nil {
		return filepath.Join(dir, "tidemill")
	}
	return "tidemill-data"
}

// DataDir returns dir, or the default data directory if dir is empty.
func DataDir(dir string) string {
	if dir == "" {
		return defaultDataDir()
	}
	return dir
}

// Target holds the settings with which a command finds a node and authenticates to it.
type Target struct {
	Server   string
	DataDir  string
	Security rpc.TransportSecurity
	Access   broker.Access // credentials for the stream
	// StreamWait is how long to wait for a stream that does not answer. Zero selects the short limits of read-only
	// commands.
	StreamWait time.Duration
}

// NamesDataDir reports whether the user has named a data directory, by flag or in the environment.
func (p *Target) NamesDataDir() bool { return p.DataDir != "" || os.Getenv("TIDEMILL_DATA_DIR") != "" }

// Info returns the addresses of the node in the data directory. If no node has run in the default data directory, it
// returns a zero Info.
func (p *Target) Info() (node.Info, error) {
	info, err := node.ReadInfoFile(DataDir(p.DataDir))
	if errors.Is(err, tidemill.ErrNotFound) && p.DataDir == "" {
		return node.Info{}, nil
	}
	if err != nil && p.DataDir != "" && errors.Is(err, tidemill.ErrNotFound) {
		return info, &tidemill.InputError{What: err.Error(), Remedy: "check --data-dir, or start a node with it"}
	}
	return info, err
}

// address returns the RPC address of a node.
func (p *Target) address() (string, error) {
	if p.Server != "" {
		return p.Server, nil
	}
	info, err := p.Info()
	if err != nil {
		return "", err
	}
	if info.RPC != "" {
		return info.RPC, nil
	}
	return node.DefaultRPC, nil
}

// ServingAddress returns the gRPC address of the node in the data directory.
func (p *Target) ServingAddress() (string, error) {
	info, err := p.Info()
	if err != nil {
		return "", err
	}
	if info.ID != "" && info.GRPC == "" {
		return "", tidemill.Invalid("the node in the data directory does not serve", "name one that does with --serving")
	}
	if info.GRPC == "" {
		return node.DefaultGRPC, nil
	}
	return info.GRPC, nil
}

// GossipKeyEnvironment is the environment variable that holds the gossip key, or names its file.
const GossipKeyEnvironment = "TIDEMILL_GOSSIP_KEY"

// Caller returns the settings with which a command dials nodes without certificates.
func Caller() owner.Caller {
	key, _ := parse.GossipKey(os.Getenv(GossipKeyEnvironment)) // most commands need no key; a node that does refuses the call
	return owner.Caller{Shared: owner.SharedToken(key)}
}

// Dial returns a client connection to addr. The connection is established on first use.
func (p *Target) Dial(addr string) (*grpc.ClientConn, error) {
	if err := p.Security.Validate(); err != nil {
		return nil, err
	}
	cfg := rpc.ClientConfig{Protocols: node.SupportedProtocolVersions(), Caller: Caller()}
	if p.Security.TLS() {
		creds, err := p.Security.ClientCredentials()
		if err != nil {
			return nil, err
		}
		cfg.Credentials = creds
	}
	return rpc.Dial(addr, cfg)
}

// UserName returns the name of the user who runs the command.
func UserName() string {
	if u, err := user.Current(); err == nil && u.Username != "" {
		return u.Username
	}
	if u := os.Getenv("USER"); u != "" {
		return u
	}
	return "unknown"
}

// ExplainUnreachable replaces a failure to connect with an error that names the address and a remedy. It returns other errors
// unchanged.
func ExplainUnreachable(ctx context.Context, err error, who, addr, flag string) error {
	var wire *rpc.Error
	if ctx.Err() != nil || !errors.Is(err, tidemill.ErrUnavailable) || !errors.As(err, &wire) {
		return err
	}
	_, why, dialled := strings.Cut(wire.Message, "connection error: desc = ")
	unresponsive := rpc.IsUnresponsive(err)
	if !dialled && !unresponsive {
		return err
	}
	why = strings.TrimPrefix(strings.Trim(why, `"`), "transport: ")
	switch {
	case wire.Answered:
		return fmt.Errorf("the %s at %s gets no answer from a node that it needs: %v; try again, and see its log: %w", who, addr, err, tidemill.ErrUnavailable)
	case unresponsive:
		return errUnresponsive(who, addr)
	case strings.HasPrefix(why, "Error while dialing"):
		return fmt.Errorf("no %s answers at %s; start one with `tidemill start`, or name one with %s or --data-dir: %w", who, addr, flag, tidemill.ErrUnavailable)
	}
	return errHandshake(who, addr, why)
}

func errUnresponsive(who, addr string) error {
	return fmt.Errorf("the %s at %s accepts connections, but does not answer in time; %s: %w", who, addr, rpc.UnresponsiveAdvice, tidemill.ErrUnavailable)
}

func errHandshake(who, addr, why string) error {
	return fmt.Errorf("cannot connect to the %s at %s: %s; check --tls-cert, --tls-key and --tls-ca: %w", who, addr, why, tidemill.ErrUnavailable)
}
