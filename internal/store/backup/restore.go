package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/lease/natskv"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// RestoreTarget is the destination of a restore. Its stream and store must be empty, or left over from an incomplete restore.
type RestoreTarget struct {
	Stream   string     // directory of the embedded stream, if Server is nil
	Server   *nats.Conn // connection to an external NATS cluster, or nil
	Replicas int        // copies of each partition if Server is set; 0 selects a node's default
	Store    *blob.Bucket
	Records  string // name of the key-value bucket for the cluster's records
	Epoch    uint64 // revisions of the restored records start above this number
	// AllowMissingRows completes the restore even if a job or pipe cannot resume.
	AllowMissingRows bool
}

// RestoreResult counts the data that a restore wrote.
type RestoreResult struct {
	Blobs    int   `json:"blobs"`
	Messages int64 `json:"messages"`
	Bytes    int64 `json:"bytes"`
	// MissingRows has one message for each job and pipe that cannot resume; see RestoreTarget.AllowMissingRows.
	MissingRows []string `json:"missing_rows,omitempty"`
	// IncompleteJoins has one message for each joined topic whose first rows the backup lacks.
	IncompleteJoins []string `json:"incomplete_joins,omitempty"`
}

const (
	// inFlight is the maximum number of unacknowledged messages, and ackWithin is the timeout for each acknowledgement.
	inFlight  = 256
	ackWithin = 2 * time.Minute
	// headerBytes is an upper bound on the bytes that the append-time header adds to a stored message.
	headerBytes = 96
)

// Restore restores the backup c from the given bucket, which it does not modify. If it fails or is killed, nodes
// refuse to start on the target, and Restore can be run again.
func Restore(ctx context.Context, from *blob.Bucket, c *Cut, to RestoreTarget) (r RestoreResult, err error) {
	if err := checkStoreRestorable(ctx, to.Store); err != nil {
		return r, err
	}
	w := &restorer{from: from, c: c, to: to, r: &r}
	if to.Server != nil {
		return r, w.restore(ctx, to.Server)
	}
	b, err := broker.Start(broker.Config{Dir: to.Stream, MaxStore: 1 << 50, Unsynced: true})
	if err != nil {
		return r, err
	}
	nc, err := b.Conn(ctx)
	if err == nil {
		err = w.restore(ctx, nc)
		nc.Close()
	}
	return r, errors.Join(err, b.Close(), syncTree(to.Stream))
}

// restorer holds the state of one call to Restore.
type restorer struct {
	from *blob.Bucket
	c    *Cut
	to   RestoreTarget
	r    *RestoreResult

	js       jetstream.JetStream
	records  *natskv.Store
	replicas int // number of copies of each partition
}

func (w *restorer) restore(ctx context.Context, nc *nats.Conn) (err error) {
	if w.js, err = jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(inFlight), jetstream.WithPublishAsyncTimeout(ackWithin), jetstream.WithDefaultTimeout(requestWithin)); err != nil {
		return err
	}
	if err := checkServerRestorable(ctx, w.js, w.to.Records); err != nil {
		return err
	}
	if w.records, err = natskv.Open(ctx, nc, w.to.Records, natskv.Options{After: max(w.c.Epoch, w.to.Epoch), Replicas: w.to.Replicas}); err != nil {
		return err
	}
	defer w.records.Close()
	if err := w.begin(ctx); err != nil {
		return err
	}
	if err := w.restoreStore(ctx); err != nil {
		return err
	}
	if err := w.restoreKVBuckets(ctx, nc); err != nil {
		return err
	}
	spans := map[string]offsetRange{}
	for i := range w.c.Streams {
		s := &w.c.Streams[i]
		if spans[s.Config.Name], err = w.restorePartition(ctx, s); err != nil {
			return fmt.Errorf("restore %s: %w", s.Config.Name, err)
		}
	}
	if w.r.MissingRows, err = describeUnresumableJobs(ctx, w.from, w.c, spans); err != nil {
		return err
	}
	w.r.IncompleteJoins = describeIncompleteJoins(w.c, spans)
	if len(w.r.MissingRows) > 0 && !w.to.AllowMissingRows {
		return fmt.Errorf("the backup is %w: %s: restore another time with --at, or everything else with --allow-missing-rows", tidemill.ErrCorrupt, strings.Join(w.r.MissingRows, "; "))
	}
	return w.commit(ctx)
}

// begin marks the stream and the store as being restored, and deletes the remains of an earlier attempt.
func (w *restorer) begin(ctx context.Context) error {
	mark, err := RestoreMarker()
	if err != nil {
		return err
	}
	if err := w.putOrDeleteRecord(ctx, ClusterKey, mark); err != nil {
		return err
	}
	old, _, err := readKVBucket(ctx, w.js, w.to.Records)
	if err != nil {
		return err
	}
	for key := range old {
		if key != ClusterKey && !isBucketMetadataKey(key) {
			if err := w.putOrDeleteRecord(ctx, key, nil); err != nil {
				return err
			}
		}
	}
	if err := deleteServerTopics(ctx, w.js); err != nil {
		return err
	}
	return clearStore(ctx, w.to.Store, mark)
}

// commit completes the restore. It replaces the markers of an incomplete restore with the cluster's name.
func (w *restorer) commit(ctx context.Context) (err error) {
	if f, ok := w.c.Store[ClusterFile]; ok {
		err = w.restoreStoreFile(ctx, ClusterFile, f)
	} else {
		err = deleteBlobIfExists(ctx, w.to.Store, ClusterFile)
	}
	if err != nil {
		return err
	}
	return w.putOrDeleteRecord(ctx, ClusterKey, w.c.Records[ClusterKey])
}

// putOrDeleteRecord writes a record, or deletes it if value is nil.
func (w *restorer) putOrDeleteRecord(ctx context.Context, key string, value []byte) error {
	e, err := w.records.Get(ctx, key)
	switch {
	case errors.Is(err, tidemill.ErrNotFound):
		_, err = w.records.Create(ctx, key, value)
	case err == nil && value == nil:
		err = w.records.Delete(ctx, key, e.Revision)
	case err == nil:
		_, err = w.records.Update(ctx, key, value, e.Revision)
	}
	return err
}

// restoreStore restores the files of the object store, except the file with the cluster's name.
func (w *restorer) restoreStore(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(filesAtOnce)
	for name, f := range w.c.Store {
		if name != ClusterFile {
			g.Go(func() error { return w.restoreStoreFile(ctx, name, f) })
		}
		w.r.Blobs, w.r.Bytes = w.r.Blobs+1, w.r.Bytes+f.Size
	}
	return g.Wait()
}

// restoreStoreFile restores one file of the object store. A damaged file is not stored.
func (w *restorer) restoreStoreFile(ctx context.Context, name string, f StoreFile) error {
	kind := "application/octet-stream"
	if strings.HasSuffix(name, ".json") {
		kind = "application/json"
	}
	wctx, cancel := context.WithCancel(ctx) // cancelling the context discards the write
	defer cancel()
	out, err := w.to.Store.NewWriter(wctx, name, &blob.WriterOptions{ContentType: kind})
	if err != nil {
		return snapshot.WrapStoreError("write", name, err)
	}
	err = readAndVerifyStoreFile(ctx, w.from, name, f, func(in io.Reader) error {
		_, err := io.Copy(out, in)
		return snapshot.WrapStoreError("copy", name, err)
	})
	if err != nil {
		cancel()
		_ = out.Close()
		return err
	}
	return snapshot.WrapStoreError("write", name, out.Close())
}

// restoreKVBuckets restores the key-value buckets: the topics' entries, and all records except the cluster's name.
func (w *restorer) restoreKVBuckets(ctx context.Context, nc *nats.Conn) error {
	for _, key := range slices.Sorted(maps.Keys(w.c.Records)) {
		if key == ClusterKey || isBucketMetadataKey(key) {
			continue
		}
		if _, err := w.records.Create(ctx, key, w.c.Records[key]); err != nil {
			return err
		}
	}
	topics, err := natsource.New(nc, natsource.Config{Replicas: w.to.Replicas})
	if err != nil {
		return err
	}
	defer topics.Close()
	if w.replicas, err = topics.ReplicationFactor(ctx); err != nil { // as a side effect, this creates the topics bucket
		return err
	}
	kv, err := w.js.KeyValue(ctx, natsource.TopicsBucket)
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(w.c.Topics)) {
		if _, err := kv.Put(ctx, key, w.c.Topics[key]); err != nil {
			return err
		}
	}
	return nil
}

// restorePartition recreates a partition's stream with the original sequence numbers, and returns the span of rows in it.
func (w *restorer) restorePartition(ctx context.Context, s *Stream) (rows offsetRange, err error) {
	if err := s.checkSegmentsReachPartitionEnd(); err != nil {
		return rows, err
	}
	cfg := s.Config
	cfg.Replicas, cfg.AllowDirect, cfg.FirstSeq, cfg.Placement = w.replicas, w.replicas == 1, max(s.First, 1), nil
	if cfg.MaxBytes > 0 {
		cfg.MaxBytes += headerBytes * int64(s.Next-cfg.FirstSeq)
	}
	cfg.Metadata = maps.Clone(cfg.Metadata)
	maps.DeleteFunc(cfg.Metadata, func(k, _ string) bool { return strings.HasPrefix(k, "_nats.") })
	stream, err := w.js.CreateStream(ctx, cfg)
	if err != nil {
		return rows, err
	}
	out := &messageRepublisher{js: w.js, stream: stream, next: cfg.FirstSeq}
	for p := range s.segmentRanges() {
		more, err := p.read(ctx, w.from, func(m streamMessage) error {
			w.r.Messages, w.r.Bytes = w.r.Messages+1, w.r.Bytes+int64(len(m.write)+len(m.data))
			return out.publish(ctx, m)
		})
		if err != nil {
			return rows, err
		}
		rows = rows.concat(more)
	}
	if err := out.skipToSequenceNumber(ctx, s.Next); err != nil {
		return rows, err
	}
	return rows, out.awaitAcks(ctx)
}

// messageRepublisher appends messages to a new stream, and checks that each gets its original sequence number.
type messageRepublisher struct {
	js     jetstream.JetStream
	stream jetstream.Stream
	next   uint64                   // sequence number of the next message
	acks   []jetstream.PubAckFuture // pending acknowledgements of the most recently sent messages
}

func (p *messageRepublisher) publish(ctx context.Context, m streamMessage) error {
	if err := p.skipToSequenceNumber(ctx, m.seq); err != nil {
		return err
	}
	h := nats.Header{natsource.AppendedHeader: {strconv.FormatInt(m.at.UnixNano(), 10)}}
	if m.write != "" {
		h.Set(source.WriteHeader, m.write)
	}
	return p.publishAsync(ctx, &nats.Msg{Subject: m.subject, Data: m.data, Header: h})
}

func (p *messageRepublisher) publishAsync(ctx context.Context, m *nats.Msg) error {
	a, err := p.js.PublishMsgAsync(m)
	if err != nil {
		return err
	}
	if p.acks, p.next = append(p.acks, a), p.next+1; len(p.acks) < inFlight {
		return nil
	}
	return p.awaitAcks(ctx)
}

// skipToSequenceNumber advances the stream to sequence number seq, past missing messages. JetStream cannot skip a number, so an empty
// message is stored and deleted for each.
func (p *messageRepublisher) skipToSequenceNumber(ctx context.Context, seq uint64) error {
	for p.next < seq {
		subject := strings.Replace(p.stream.CachedInfo().Config.Subjects[0], "*", "-", 1)
		if err := p.publishAsync(ctx, &nats.Msg{Subject: subject}); err != nil {
			return err
		}
		if err := p.awaitAcks(ctx); err != nil {
			return err
		}
		if err := p.stream.DeleteMsg(ctx, p.next-1); err != nil {
			return err
		}
	}
	return nil
}

// awaitAcks waits for the outstanding acknowledgements and checks their sequence numbers.
func (p *messageRepublisher) awaitAcks(ctx context.Context) error {
	for i, a := range p.acks {
		select {
		case ack := <-a.Ok():
			if want := p.next - uint64(len(p.acks)-i); ack.Sequence != want {
				return fmt.Errorf("message %d was stored as message %d; stop the nodes and producers that use this server: %w", want, ack.Sequence, tidemill.ErrConflict)
			}
		case err := <-a.Err():
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	p.acks = p.acks[:0]
	return nil
}

// syncTree flushes every file and directory below dir to disk.
func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		err = f.Sync()
		if d.IsDir() {
			err = nil // some systems cannot flush a directory
		}
		return errors.Join(err, f.Close())
	})
}
