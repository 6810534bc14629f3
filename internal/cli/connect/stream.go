package connect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/owner"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/stream/source"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// DialStream connects to the stream at url. If url is empty, it connects to the stream of the node in the data directory.
func (p *Target) DialStream(ctx context.Context, url string) (*nats.Conn, error) {
	access := p.Access
	var info node.Info
	if url == "" {
		var err error
		if info, err = p.Info(); err != nil {
			return nil, err
		}
		if info.ID != "" && info.Stream == "" {
			return nil, tidemill.Invalid("the node in the data directory does not expose its stream", "start it without --stream-listen -, or give --stream-url")
		}
		url = info.Stream
		if access == (broker.Access{}) {
			if access, err = broker.ReadCredentials(DataDir(p.DataDir)); err != nil {
				return nil, err
			}
		}
	}
	if url == "" {
		url = "nats://" + node.DefaultStream
	}
	// A default directory that no node holds says nothing about the node that now answers at its addresses.
	own := url == info.Stream && (p.NamesDataDir() || fileblob.IsDirLocked(DataDir("")))
	url, access, err := broker.ParseAddresses(url, access)
	if err != nil {
		return nil, err
	}
	if err := p.Security.Validate(); err != nil {
		return nil, err
	}
	cfg := broker.DialConfig{Name: "command", Access: access}
	cfg.Access.Caller = Caller()
	most := p.StreamWait
	if most == 0 {
		most, cfg.Refused = DialTimeout, refusedTimeout
	}
	if p.Security.TLS() {
		tls, err := p.Security.ClientTLS()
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
	if own := p.CertificateRights(); errors.Is(err, tidemill.ErrDenied) && len(own) > 0 && access == (broker.Access{}) {
		return nil, own.DeniedError("the role admin (the stream's own port ignores rights; produce and delete reach a node with --server instead)")
	}
	if errors.Is(err, tidemill.ErrDenied) && access == (broker.Access{}) && !p.Security.TLS() {
		return nil, fmt.Errorf("%w; run the command as a user who can read the node's data directory, or for your own NATS server see --stream-user and the other NATS flags", err)
	}
	if errors.Is(err, tidemill.ErrDenied) {
		return nil, fmt.Errorf("%w; see --stream-user and the other NATS flags", err)
	}
	if err != nil && ctx.Err() == nil {
		return nil, explainUnreachableStream(err, url)
	}
	if err == nil && own {
		if err = node.CheckStreamBelongsToCluster(dctx, nc, DataDir(p.DataDir)); err != nil {
			nc.Close()
			return nil, err
		}
	}
	return nc, err
}

// explainUnreachableStream adds the address and a remedy to a failure to connect to the stream.
func explainUnreachableStream(err error, url string) error {
	if op, ok := errors.AsType[*net.OpError](err); (ok && op.Op == "read" && op.Timeout()) || errors.Is(err, owner.ErrSilent) {
		return errUnresponsive("stream", url)
	}
	if why := rpc.ExplainTLSError(err); why != err {
		return errHandshake("stream", url, why.Error())
	}
	return fmt.Errorf("no stream answers at %s; start a node with `tidemill start`, or name one with --stream-url or --data-dir: %w", url, err)
}

// fullWait is how long an append waits for space in a full stream while a job still needs the stored rows. It spans a few
// snapshots.
const fullWait = 30 * time.Second

// OpenStream connects to the stream at url, or that of the node in the data directory. disconnect ends the connection.
func (p *Target) OpenStream(ctx context.Context, url string) (stream source.Stream, disconnect func(), err error) {
	nc, err := p.DialStream(ctx, url)
	if err != nil {
		return nil, nil, err
	}
	cfg := natsource.Config{FullWait: fullWait, Incoming: node.IncomingDir(DataDir(p.DataDir))}
	if _, err := os.Stat(cfg.Incoming); err != nil { // the stream's node is on another machine
		cfg.Incoming = ""
	}
	if stream, err = natsource.New(nc, cfg); err != nil {
		nc.Close()
		return nil, nil, err
	}
	return stream, func() { _ = stream.Close(); nc.Close() }, nil
}
