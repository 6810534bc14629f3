package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/store/segmentstore"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/store/wire"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/stream/source/nats/integrity"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file connects the segments of topics to the object store, the limits of the disk and the reports of damage.

// IncomingDir returns the folder of a data directory in which commands leave segments for the stream's node.
func IncomingDir(dataDir string) string { return filepath.Join(dataDir, "incoming") }

// keepSegments makes the stream's node the keeper of the segments, until the returned function is called.
func (n *Node) keepSegments(ctx context.Context, nc *nats.Conn) (stop func(), err error) {
	cfg := natsource.KeeperConfig{Store: segmentstore.New(n.bucket)}
	run := func(ctx context.Context) { n.keepRestoredSegments(ctx, nc, cfg) }
	if n.broker != nil {
		cfg.Incoming, cfg.Admit, cfg.Measured, cfg.Lost = IncomingDir(n.cfg.DataDir), n.admitSegment, n.broker.SetBytesOutside, n.recordLostRows
		err = n.retryDuringStart(ctx, "read the list of segments", func(ctx context.Context) (err error) {
			run, err = n.startKeeper(ctx, cfg)
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	running, cancel := context.WithCancel(context.WithoutCancel(ctx)) // workers still read rows while the node drains
	var keeper sync.WaitGroup
	keeper.Go(func() { run(running) })
	return func() { cancel(); keeper.Wait() }, nil
}

func (n *Node) startKeeper(ctx context.Context, cfg natsource.KeeperConfig) (run func(context.Context), err error) {
	keeper, err := n.topics.NewSegmentKeeper(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return keeper.Listen()
}

// keepRestoredSegments keeps the segments of an external stream, if this node has the object store. Such a stream takes none, because its
// replicas would lack the rows, but it may have some from a backup.
func (n *Node) keepRestoredSegments(ctx context.Context, nc *nats.Conn, cfg natsource.KeeperConfig) {
	for ok := n.cfg.StreamURL != "" && n.storeConn == nil; ok; ok = retry.Sleep(ctx, time.Second) {
		isEmbedded, err := broker.IsEmbedded(ctx, nc)
		if isEmbedded {
			return
		}
		if err != nil {
			continue
		}
		if run, err := n.startKeeper(ctx, cfg); err == nil {
			run(ctx)
			return
		}
	}
}

func (n *Node) admitSegment(bytes int64) error {
	st, err := n.measureStreamDisk()
	if err == nil && !diskspace.HasRoomForSegment(st, bytes) {
		err = fmt.Errorf("the stream has too little space for a segment: %w", tidemill.ErrFull)
	}
	return err
}

func (n *Node) recordLostRows(topic string, partition int, offsets []tidemill.Range) error {
	var losses []integrity.Loss
	for _, r := range offsets {
		losses = append(losses, integrity.Loss{Topic: topic, Partition: partition, Offsets: r})
	}
	n.log.Error(integrity.Incidents{Losses: losses}.Describe()[topic], "remedy", wire.LossRemedy)
	return integrity.RecordLosses(streamDir(n.cfg.DataDir), losses)
}

// useStoreInDataDir lets a stream without a running node read and delete the segments in its data directory, if that has the object
// store. The caller calls done after the stream's last use.
func useStoreInDataDir(ctx context.Context, s *natsource.Stream, dataDir string) (done func(), err error) {
	dir := filepath.Join(dataDir, "store")
	var store *blob.Bucket
	if store, err = fileblob.Open(dir, fileblob.Options{ReadOnly: true}); errors.Is(err, tidemill.ErrNotFound) {
		return func() {}, nil
	} else if err == nil {
		_ = store.Close() // it was opened only so that none is created
		store, err = fileblob.Open(dir, fileblob.Options{})
	}
	if err != nil {
		return nil, err
	}
	done = func() { _ = store.Close() }
	if _, err := s.NewSegmentKeeper(ctx, natsource.KeeperConfig{Store: segmentstore.New(store)}); err != nil {
		done()
		return nil, err
	}
	return done, nil
}
