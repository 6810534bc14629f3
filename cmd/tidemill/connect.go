package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/broker"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/jobs/api"
	"github.com/tidemill/tidemill/judge"
	"github.com/tidemill/tidemill/trainer/link"
)

const (
	// dialTimeout is how long a command tries to reach a node before it gives up.
	dialTimeout = 10 * time.Second
	// refusedTimeout is how long one that only looks does when nobody listens there.
	refusedTimeout = 3 * time.Second
	// readyTimeout is how long a command waits for a cluster that is electing its leader.
	readyTimeout = 20 * time.Second
	// callTimeout bounds one command; pausing and savepoints wait for a barrier.
	callTimeout = 2 * time.Minute
)

// defaultDataDir is where a node keeps its data unless told otherwise: $TIDEMILL_DATA_DIR, the
// folder tidemill in the user's configuration folder, or ./tidemill-data where there is none.
func defaultDataDir() string {
	if dir := os.Getenv("TIDEMILL_DATA_DIR"); dir != "" {
		return dir
	}
	if dir, err := os.UserConfigDir(); err == nil {
		return filepath.Join(dir, "tidemill")
	}
	return "tidemill-data"
}

// dataDirFlag adds --data-dir; the default is looked up when it is needed, so that help reads
// the same for everyone.
func dataDirFlag(cmd *cobra.Command, dir *string, what string) {
	cmd.Flags().StringVar(dir, "data-dir", "", what+` (default: $TIDEMILL_DATA_DIR, else "tidemill" in the user's configuration folder, else ./tidemill-data)`)
	_ = cmd.MarkFlagDirname("data-dir")
}

func orDataDir(dir string) string {
	if dir == "" {
		return defaultDataDir()
	}
	return dir
}

// securityFlags adds the TLS flags.
func securityFlags(cmd *cobra.Command, s *rpc.Security) {
	f := cmd.Flags()
	f.StringVar(&s.Cert, "tls-cert", "", "PEM file of this process's certificate")
	f.StringVar(&s.Key, "tls-key", "", "PEM file of the key for --tls-cert")
	f.StringVar(&s.CA, "tls-ca", "", "PEM file of the trusted certificate authorities")
	for _, name := range []string{"tls-cert", "tls-key", "tls-ca"} {
		_ = cmd.MarkFlagFilename(name, "pem", "crt", "key")
	}
}

// accessFlags adds the ways to sign in to an outside stream. None takes a secret itself: who lists
// processes would see it.
func accessFlags(cmd *cobra.Command, a *broker.Access) {
	f := cmd.Flags()
	f.StringVar(&a.User, "stream-user", "", "user name for the stream, with --stream-password-file")
	f.StringVar(&a.PasswordFile, "stream-password-file", "", "file that holds the password for --stream-user")
	f.StringVar(&a.TokenFile, "stream-token-file", "", "file that holds an authentication token for the stream")
	f.StringVar(&a.NKeyFile, "stream-nkey", "", "file that holds an nkey seed for the stream")
	f.StringVar(&a.Credentials, "stream-creds", "", "credentials file (.creds) for the stream")
	f.StringVar(&a.TLS.CA, "stream-tls-ca", "", "PEM file of the CA that signed the stream's certificate, if it differs from --tls-ca")
	f.StringVar(&a.TLS.Cert, "stream-tls-cert", "", "PEM file of a client certificate for the stream")
	f.StringVar(&a.TLS.Key, "stream-tls-key", "", "PEM file of the key for --stream-tls-cert")
	for _, name := range []string{"stream-password-file", "stream-token-file", "stream-nkey", "stream-creds", "stream-tls-ca", "stream-tls-cert", "stream-tls-key"} {
		_ = cmd.MarkFlagFilename(name)
	}
}

// streamFlags adds how a command finds the stream.
func (p *peer) streamFlags(cmd *cobra.Command, url *string) {
	cmd.Flags().StringVar(url, "stream-url", "", "nats://HOST:PORT of the stream; separate several servers with commas (default: that of the node in --data-dir)")
	accessFlags(cmd, &p.access)
}

// peer is how a command finds the nodes that it talks to.
type peer struct {
	server   string
	dataDir  string
	security rpc.Security
	access   broker.Access // to the stream
	// waits is how long to wait for a stream that does not answer; 0: as long as somebody does who only looks.
	waits time.Duration
}

func (p *peer) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.server, "server", "", "RPC address of any node, HOST:PORT (default: that of the node in --data-dir, else "+node.DefaultRPC+")")
	dataDirFlag(cmd, &p.dataDir, "data directory of a local node, from which its address is read")
	securityFlags(cmd, &p.security)
}

// info reads where the node in the data directory can be reached; nothing, when no node ran
// there.
func (p *peer) info() (node.Info, error) {
	info, err := node.ReadInfo(orDataDir(p.dataDir))
	if errors.Is(err, tidemill.ErrNotFound) && p.dataDir == "" {
		return node.Info{}, nil
	}
	if err != nil && p.dataDir != "" && errors.Is(err, tidemill.ErrNotFound) {
		return info, &tidemill.InputError{What: err.Error(), Remedy: "check --data-dir, or start a node with it"}
	}
	return info, err
}

// address returns the RPC address of a node.
func (p *peer) address() (string, error) {
	if p.server != "" {
		return p.server, nil
	}
	info, err := p.info()
	if err != nil {
		return "", err
	}
	if info.RPC != "" {
		return info.RPC, nil
	}
	return node.DefaultRPC, nil
}

// dial returns a connection to addr, which it does not reach for yet.
func (p *peer) dial(addr string) (*grpc.ClientConn, error) {
	if err := p.security.Validate(); err != nil {
		return nil, err
	}
	cfg := rpc.ClientConfig{Protocols: node.DefaultProtocols()}
	if p.security.TLS() {
		creds, err := p.security.ClientCredentials()
		if err != nil {
			return nil, err
		}
		cfg.Credentials = creds
	}
	return rpc.Dial(addr, cfg)
}

// cluster is a connection for commands.
type cluster struct {
	conn *grpc.ClientConn
	addr string
	cmd  link.Commander
	jobs *api.Client   // see asked
	near judge.Service // of the node; see judged
}

// connect returns a cluster; the caller closes it.
func (p *peer) connect() (*cluster, error) {
	addr, err := p.address()
	if err != nil {
		return nil, err
	}
	conn, err := p.dial(addr)
	if err != nil {
		return nil, err
	}
	return &cluster{conn, addr, link.NewCommander(conn), api.NewClient(conn, operator()), judge.NewClient(conn)}, nil
}

func (c *cluster) close() { _ = c.conn.Close() }

// do carries out a verb and decodes its answer into v. While the cluster has no leader yet it
// tries again.
func (c *cluster) do(ctx context.Context, job, verb string, args map[string]string, v any) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if args == nil {
		args = map[string]string{}
	}
	args["by"] = operator()
	data, err := whileNotReady(ctx, readyTimeout, func() ([]byte, error) { return c.cmd.Command(ctx, job, verb, args) })
	if err != nil {
		return c.explain(ctx, err)
	}
	if v == nil {
		return nil
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("the answer to %s cannot be read; the node may be of another version: %w: %w", verb, tidemill.ErrCorrupt, err)
	}
	return nil
}

// asked makes a call to the cluster. While that has no leader yet it tries again.
func asked[T any](ctx context.Context, c *cluster, f func(ctx context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	v, err := whileNotReady(ctx, readyTimeout, func() (T, error) { return f(ctx) })
	if err != nil {
		err = c.explain(ctx, err)
	}
	return v, err
}

// about is asked for calls about one job.
func about[T any](ctx context.Context, c *cluster, job string, f func(ctx context.Context, job string) (T, error)) (T, error) {
	return asked(ctx, c, func(ctx context.Context) (T, error) { return f(ctx, job) })
}

// follow calls f with how a job stands, now and whenever that changes, until f has seen enough or fails.
func (c *cluster) follow(ctx context.Context, job string, f func(jobs.Status) (enough bool, err error)) error {
	heard := time.Now()
	for {
		err := c.jobs.Watch(ctx, job, func(st jobs.Status) (bool, error) {
			heard = time.Now()
			return f(st)
		})
		// Who follows a job waits with it for a stream that is away, but not for a node.
		gone, wire := c.explain(ctx, err), (*rpc.Error)(nil)
		if !errors.Is(gone, tidemill.ErrUnavailable) || !errors.As(gone, &wire) || time.Since(heard) > callTimeout || !retry.Sleep(ctx, time.Second) {
			return gone
		}
	}
}

// judged asks the node's judge. One that is older than this program has none to ask, and takes the verb as a command.
func judged[T any](ctx context.Context, c *cluster, verb string, args map[string]string, f func(ctx context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	v, err := whileNotReady(ctx, readyTimeout, func() (T, error) { return f(ctx) })
	var wire *rpc.Error
	switch {
	case errors.As(err, &wire) && wire.Code == codes.Unimplemented:
		err = c.do(ctx, "", verb, args, &v)
	case err != nil:
		err = c.explain(ctx, err)
	}
	return v, err
}

// versions lists a model's versions.
func (c *cluster) versions(ctx context.Context, model string, evidence bool) ([]judge.VersionStatus, error) {
	return judged(ctx, c, judge.VerbVersions, map[string]string{"model": model, "evidence": strconv.FormatBool(evidence)},
		func(ctx context.Context) ([]judge.VersionStatus, error) { return c.near.Versions(ctx, model, evidence) })
}

// explain adds what to do when nobody answers.
func (c *cluster) explain(ctx context.Context, err error) error {
	return unreachable(ctx, err, "node", c.addr, "--server")
}

// unreachable turns an error of a connection that was never made into one that says what to
// do; others stay as they are.
func unreachable(ctx context.Context, err error, who, addr, flag string) error {
	var wire *rpc.Error
	if ctx.Err() != nil || !errors.Is(err, tidemill.ErrUnavailable) || !errors.As(err, &wire) {
		return err
	}
	_, why, dialled := strings.Cut(wire.Message, "connection error: desc = ")
	if !dialled {
		return err
	}
	why = strings.Trim(why, `"`)
	why = why[strings.LastIndex(why, "transport: ")+len("transport: "):]
	if strings.HasPrefix(why, "Error while dialing") {
		return fmt.Errorf("no %s answers at %s; start one with `tidemill start`, or name one with %s or --data-dir: %w", who, addr, flag, tidemill.ErrUnavailable)
	}
	return fmt.Errorf("the %s at %s cannot be talked to: %s; check --tls-cert, --tls-key and --tls-ca: %w", who, addr, why, tidemill.ErrUnavailable)
}

// whileNotReady calls f again, at most for as long as given, while it says that the moment is wrong.
func whileNotReady[T any](ctx context.Context, most time.Duration, f func() (T, error)) (T, error) {
	begin, wait := time.Now(), retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}
	for {
		v, err := f()
		if !errors.Is(err, tidemill.ErrNotReady) || time.Since(begin) > most || !wait.Wait(ctx) {
			return v, err
		}
	}
}

// dialStream connects to the stream at url, or, when that is empty, to the one that the node
// in the data directory uses.
func (p *peer) dialStream(ctx context.Context, url string) (*nats.Conn, error) {
	access := p.access
	var info node.Info
	if url == "" {
		var err error
		if info, err = p.info(); err != nil {
			return nil, err
		}
		if info.ID != "" && info.Stream == "" {
			return nil, tidemill.Invalid("the node in the data directory offers no stream to others", "start it without --stream-listen -, or give --stream-url")
		}
		url = info.Stream
		if access == (broker.Access{}) {
			if access, err = broker.ReadAccess(orDataDir(p.dataDir)); err != nil {
				return nil, err
			}
		}
	}
	if url == "" {
		url = "nats://" + node.DefaultStream
	}
	own := url == info.Stream
	url, access, err := broker.Address(url, access)
	if err != nil {
		return nil, err
	}
	if err := p.security.Validate(); err != nil {
		return nil, err
	}
	cfg := broker.DialConfig{Name: "command", Access: access}
	most := p.waits
	if most == 0 {
		most, cfg.Refused = dialTimeout, refusedTimeout
	}
	if p.security.TLS() {
		tls, err := p.security.ClientTLS()
		if err != nil {
			return nil, err
		}
		cfg.TLS = tls
	}
	dctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	nc, err := broker.Dial(dctx, url, cfg)
	if errors.Is(err, tidemill.ErrInvalid) {
		return nil, err
	}
	if own := p.onlyRights(); errors.Is(err, tidemill.ErrDenied) && len(own) > 0 && access == (broker.Access{}) {
		return nil, own.Lacks("the role admin (the stream's own port ignores rights; produce and delete reach a node with --server instead)")
	}
	if errors.Is(err, tidemill.ErrDenied) {
		return nil, fmt.Errorf("%w; see --stream-user and the flags beside it", err)
	}
	if err != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("no stream answers at %s; start a node with `tidemill start`, or name one with --stream-url or --data-dir: %w", url, err)
	}
	if err == nil && own {
		if err = node.CheckStream(dctx, nc, orDataDir(p.dataDir)); err != nil {
			nc.Close()
			return nil, err
		}
	}
	return nc, err
}
