package node

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// OpenStoppedNodeStream opens the stream in the data directory of a stopped node, for use by this process only. The caller must call
// done.
func OpenStoppedNodeStream(ctx context.Context, dir string) (s *natsource.Stream, done func(), err error) {
	var down closers
	defer func() {
		if err != nil {
			down.run()
		}
	}()
	if err := CheckNoIncompleteRestore(dir); err != nil {
		return nil, nil, err
	}
	stream := streamDir(dir)
	if _, err := os.Stat(stream); err != nil {
		return nil, nil, tidemill.Invalid("data directory %q has no stream", "name that of a node with role stream", filepath.Base(dir))
	}
	unlock, err := fileblob.LockDir(dir)
	if err != nil {
		return nil, nil, fmt.Errorf("the node of this data directory is running; stop it first: %w", err)
	}
	down.add(func() { _ = unlock() })
	b, err := startGuardedBroker(broker.Config{Dir: stream, Guard: newStreamGuard(dir, slog.New(slog.DiscardHandler))})
	if err != nil {
		return nil, nil, err
	}
	down.add(func() { _ = b.Close() })
	nc, err := b.Conn(ctx)
	if err != nil {
		return nil, nil, err
	}
	down.add(nc.Close)
	if s, err = natsource.New(nc, natsource.Config{}); err != nil {
		return nil, nil, err
	}
	down.add(func() { _ = s.Close() })
	closeStore, err := useStoreInDataDir(ctx, s, dir)
	if err != nil {
		return nil, nil, err
	}
	down.add(closeStore)
	return s, down.run, nil
}

// ClusterNameOfStream returns the name of the cluster that a stream belongs to.
func ClusterNameOfStream(ctx context.Context, nc *nats.Conn) (string, error) {
	js, err := jetstream.New(nc)
	if err != nil {
		return "", err
	}
	kv, err := js.KeyValue(ctx, RecordsBucket)
	if err != nil {
		return "", fmt.Errorf("read the cluster's name: %w: %w", tidemill.ErrUnavailable, err)
	}
	e, err := kv.Get(ctx, clusterKey)
	if err != nil {
		return "", fmt.Errorf("read the cluster's name: %w: %w", tidemill.ErrUnavailable, err)
	}
	i, err := parseClusterIdentity(e.Value(), "the stream")
	return i.ID, err
}
