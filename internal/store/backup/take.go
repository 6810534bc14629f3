package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
	"github.com/tidemill/tidemill/internal/store/wire"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
)

// # Backups
//
// Versions refer to snapshots, and snapshots to the rows after their cut. A backup copies records, then versions, then snapshots, then
// rows. Each later part reaches at least as far as the parts that refer to it, so the cluster need not pause.
//
// Rows are read as by any consumer, so a backup needs no disk access and works with a NATS cluster.
//
// Rejected:
//   - Copying the data directory. It needs access to the machine, and a file system with snapshots.
//   - JetStream's own backup. It copies whole streams each time.

// Source is the running cluster to back up.
type Source struct {
	Stream  *nats.Conn
	Store   *blob.Bucket
	Records string // name of the key-value bucket with the cluster's records
	Cluster string
	// Place identifies the backup's destination. Backups to different destinations suspend retention independently.
	Place string
}

// TakeResult describes a new backup and the amount of data copied for it.
type TakeResult struct {
	Number   int64     `json:"number"`
	At       time.Time `json:"at"`
	Blobs    int       `json:"blobs"`    // number of store files copied
	Messages int64     `json:"messages"` // number of stream messages copied
	Bytes    int64     `json:"bytes"`    // total size of the copied files and messages
	// NotHeld is the reason why retention could not be suspended, or empty if it was. The backup is complete in either
	// case.
	NotHeld string `json:"not_held,omitempty"`
}

const (
	segmentBytes = 256 << 20 // uncompressed size of the messages in one segment
	maxAttempts  = 5
	// filesAtOnce is the number of store files that are copied in parallel. Each copy mostly waits for a disk or the
	// network.
	filesAtOnce = 16
	// logsAtOnce is the number of partitions that are copied in parallel. Each copy prefetches up to fetchBytes, which
	// exceeds the size of any message.
	logsAtOnce = 8
	fetchBytes = 2 << 20
	// requestWithin is the timeout for a request to the stream. On a slow link, the response may queue behind rows.
	requestWithin = time.Minute
	// messageWithin is the timeout for receiving one message, which may have been deleted since its partition was
	// listed.
	messageWithin = time.Minute
)

// errChanged reports that rows or topics were deleted during an attempt. The copied jobs may need them, so the attempt
// is repeated.
var errChanged = errors.New("the stream changed")

// Take adds a backup to the given bucket. The cluster keeps running, but retention does not delete rows that have yet
// to be copied.
//
// If the cluster itself lacks rows that a job or pipe needs, the backup is still added, and the error wraps
// tidemill.ErrCorrupt.
func Take(ctx context.Context, from Source, to *blob.Bucket) (t TakeResult, err error) {
	number, was, err := nextNumberAndBaseBackup(ctx, to)
	if err != nil {
		return t, err
	}
	if was.Number > 0 && was.Cluster != from.Cluster {
		return t, tidemill.Invalid("the destination holds a backup of cluster %s, but the running cluster is %s", "back up each cluster to its own destination", was.Cluster, from.Cluster)
	}
	js, err := jetstream.New(from.Stream, jetstream.WithDefaultTimeout(requestWithin))
	if err != nil {
		return t, err
	}
	topics, err := natsource.New(from.Stream, natsource.Config{})
	if err != nil {
		return t, err
	}
	defer topics.Close()
	c := &Cut{Format: format, Number: number, Cluster: from.Cluster}
	k := &backupWriter{js: js, from: from, to: to, c: c, previous: was, t: &t, folder: uniqueBackupFolderNumber(number), hold: newRetentionHold(topics, from.Place)}
	if err := k.hold.holdAllPartitions(ctx); err != nil { // the credentials may be read-only, or the disk full
		t.NotHeld = err.Error()
	} else {
		defer k.hold.renew(ctx)()
	}
	for try := 1; ; try++ {
		if err = k.copyCluster(ctx); err == nil {
			break
		}
		if !errors.Is(err, errChanged) {
			return t, err
		}
		if try == maxAttempts {
			return t, fmt.Errorf("the stream drops rows faster than they are copied; give it more space, or back up more often: %w", tidemill.ErrFull)
		}
		if t.NotHeld == "" {
			_ = k.hold.holdAllPartitions(ctx) // errors are ignored, because the hold is renewed periodically
		}
	}
	missing, err := describeUnresumableJobs(ctx, to, c, k.spans)
	if err != nil {
		return t, err
	}
	record, err := snapshot.EncodeChecksummed(c)
	if err != nil {
		return t, err
	}
	t.Number, t.At = c.Number, c.At
	if err := manifestChain(to).AppendUnique(ctx, c.Number, record); errors.Is(err, tidemill.ErrExists) {
		return t, fmt.Errorf("another backup to the same place finished first; try again: %w", tidemill.ErrConflict)
	} else if err != nil {
		return t, err
	}
	if len(missing) > 0 {
		return t, fmt.Errorf("backup %d was written, but the cluster's data is %w: %s: cancel these jobs or pipes and back up again; this backup is restored only with --allow-missing-rows",
			c.Number, tidemill.ErrCorrupt, strings.Join(missing, "; "))
	}
	return t, nil
}

// backupWriter holds the state of one call to Take.
type backupWriter struct {
	js       jetstream.JetStream
	from     Source
	to       *blob.Bucket
	c        *Cut
	previous *Cut
	t        *TakeResult
	folder   int64 // number of the folder for this run's files; see uniqueBackupFolderNumber
	hold     *retentionHold
	spans    map[string]offsetRange // range of row offsets in the new backup, by stream name

	mu sync.Mutex // guards c.Store, c.Streams, spans and t while files are copied
}

// copyCluster makes one attempt to copy the cluster's records, store files and rows. It returns errChanged if rows or topics
// were deleted meanwhile.
func (k *backupWriter) copyCluster(ctx context.Context) error {
	before, err := partitionStreams(ctx, k.js)
	if err != nil {
		return err
	}
	holds, _, err := readKVBucket(ctx, k.js, natsource.TopicsBucket)
	if err != nil {
		return err
	}
	windows, err := k.copyWindowCheckpoints(ctx)
	if err != nil {
		return err
	}
	if k.c.Records, k.c.Epoch, err = readKVBucket(ctx, k.js, k.from.Records); err != nil {
		return err
	}
	if err := k.copyStore(ctx); err != nil {
		return err
	}
	maps.Copy(k.c.Store, windows)
	k.c.At = time.Now().UTC().Truncate(time.Millisecond)
	if k.c.Topics, _, err = readKVBucket(ctx, k.js, natsource.TopicsBucket); err != nil {
		return err
	}
	k.c.Topics = k.c.Topics.WithRetentionHoldsOf(holds, func(holder string) bool {
		return k.c.Records[wire.JobPrefix+holder] != nil || k.c.Records[wire.PipePrefix+holder] != nil
	})
	now, err := partitionStreams(ctx, k.js)
	if err != nil {
		return err
	}
	for name, old := range before {
		if info, ok := now[name]; !ok || !old.Created.Equal(info.Created) || info.State.FirstSeq > max(old.State.FirstSeq, 1) {
			return errChanged
		}
	}
	k.c.Streams, k.spans = nil, map[string]offsetRange{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(logsAtOnce)
	for name, info := range now {
		if !k.c.Topics.IsTopicStream(&info.Config) { // skip a stream whose topic was created after the backup's time
			continue
		}
		g.Go(func() error {
			s, rows, err := k.copyPartition(ctx, info)
			if err == nil {
				err = k.copyRowSegments(ctx, &s)
			}
			if err != nil {
				return err
			}
			k.hold.markCopied(name)
			k.mu.Lock()
			defer k.mu.Unlock()
			k.c.Streams, k.spans[name] = append(k.c.Streams, s), rows.openEnded()
			return nil
		})
	}
	return g.Wait()
}

// readKVBucket returns the contents of a key-value bucket and their highest revision.
func readKVBucket(ctx context.Context, js jetstream.JetStream, bucket string) (map[string][]byte, uint64, error) {
	kv, err := js.KeyValue(ctx, bucket)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read bucket %s: %w: %w", bucket, tidemill.ErrUnavailable, err)
	}
	w, err := kv.WatchAll(ctx, jetstream.IgnoreDeletes())
	if err != nil {
		return nil, 0, fmt.Errorf("read bucket %s: %w: %w", bucket, tidemill.ErrUnavailable, err)
	}
	defer w.Stop()
	out, top := map[string][]byte{}, uint64(0)
	for {
		select {
		case e, ok := <-w.Updates():
			if !ok {
				return nil, 0, fmt.Errorf("read bucket %s: %w", bucket, tidemill.ErrUnavailable)
			}
			if e == nil {
				return out, top, nil
			}
			out[e.Key()], top = e.Value(), max(top, e.Revision())
		case <-ctx.Done():
			return nil, 0, ctx.Err()
		}
	}
}

// partitionStreams returns the streams that hold partitions, keyed by stream name.
func partitionStreams(ctx context.Context, js jetstream.JetStream) (map[string]*jetstream.StreamInfo, error) {
	out := map[string]*jetstream.StreamInfo{}
	all := js.ListStreams(ctx, jetstream.WithStreamListSubject(natsource.Subjects))
	for info := range all.Info() {
		if natsource.IsPartitionStream(&info.Config) {
			out[info.Config.Name] = info
		}
	}
	if err := all.Err(); err != nil {
		return nil, fmt.Errorf("list the partitions: %w: %w", tidemill.ErrUnavailable, err)
	}
	return out, nil
}

// copyWindowCheckpoints copies the checkpoints of pipes' windows, and returns them. It must run before the records are read, because a
// pipe cannot resume from a checkpoint that is ahead of its record.
func (k *backupWriter) copyWindowCheckpoints(ctx context.Context) (map[string]StoreFile, error) {
	for {
		k.c.Store = map[string]StoreFile{}
		listed := map[string]StoreFile{}
		if err := k.listStoreFiles(ctx, snapshot.WindowCheckpointsPrefix, listed); err != nil {
			return nil, err
		}
		if gone, err := k.copyStoreFiles(ctx, listed); err != nil || !gone {
			return k.c.Store, err
		}
	}
}

// copyStore copies the object store's other files that the previous backup lacks. It lists versions before the snapshots that
// they were made from. A second pass adds the data files that appeared meanwhile, because the copied JSON records may
// refer to them; it adds no new records.
func (k *backupWriter) copyStore(ctx context.Context) error {
	k.c.Store = map[string]StoreFile{}
	for whole := true; ; {
		listed := map[string]StoreFile{}
		for _, prefix := range []string{"models/", "jobs/", ""} {
			if err := k.listStoreFiles(ctx, prefix, listed); err != nil {
				return err
			}
		}
		if whole { // drop what was deleted since an earlier pass, which could leave a gap in a chain of records
			maps.DeleteFunc(k.c.Store, func(name string, _ StoreFile) bool { _, ok := listed[name]; return !ok })
		}
		fresh := maps.Clone(listed)
		maps.DeleteFunc(fresh, func(name string, b StoreFile) bool {
			had, ok := k.c.Store[name]
			return ok && had.Size == b.Size && had.Time == b.Time || !whole && strings.HasSuffix(name, ".json") || strings.HasPrefix(name, snapshot.WindowCheckpointsPrefix) ||
				strings.HasPrefix(name, segment.Prefix)
		})
		gone, err := k.copyStoreFiles(ctx, fresh)
		if err != nil {
			return err
		}
		if !whole && !gone {
			return nil
		}

		whole = gone // a copied record may refer to the deleted blob, so copy the newer records too
	}
}

// copyRowSegments copies the segments in the object store to which the messages of s may refer.
func (k *backupWriter) copyRowSegments(ctx context.Context, s *Stream) error {
	listed := map[string]StoreFile{}
	if err := k.listStoreFiles(ctx, natsource.SegmentFolder(&s.Config), listed); err != nil {
		return err
	}
	maps.DeleteFunc(listed, func(name string, _ StoreFile) bool {
		id, ok := segment.ParseName(name)
		return !ok || id.After+1 >= s.Next
	})
	if _, err := k.copyStoreFiles(ctx, listed); err != nil || !k.c.Topics.HasSegments(&s.Config) {
		return err
	}
	// A segment is deleted only after its message, so all were still there if the first message is.
	stream, err := k.js.Stream(ctx, s.Config.Name)
	if err != nil {
		return partitionReadError(s.Config.Name, err)
	}
	if now := stream.CachedInfo(); now.State.FirstSeq > max(s.First, 1) || !now.Created.Equal(s.Created) {
		return errChanged
	}
	return nil
}

func (k *backupWriter) listStoreFiles(ctx context.Context, prefix string, into map[string]StoreFile) error {
	objects, listErr := k.from.Store.List(&blob.ListOptions{Prefix: prefix}).All(ctx)
	for o := range objects {
		if _, ok := into[o.Key]; !ok && !o.IsDir && (prefix != "" || !strings.HasPrefix(o.Key, "models/") && !strings.HasPrefix(o.Key, "jobs/")) {
			into[o.Key] = StoreFile{Size: o.Size, Time: o.ModTime.UnixNano(), In: k.folder}
		}
	}
	return snapshot.WrapStoreError("list", prefix, listErr())
}

// copyStoreFiles copies each of the given files that the previous backup lacks. The result gone is true if any file was deleted
// after it was listed.
func (k *backupWriter) copyStoreFiles(ctx context.Context, all map[string]StoreFile) (gone bool, err error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(filesAtOnce)
	for name, b := range all {
		g.Go(func() error {
			had, ok := k.previous.Store[name]
			shared, found := ok && had.Size == b.Size && had.Time == b.Time, true
			if !shared {
				var err error
				if found, err = k.copyStoreFile(ctx, name, &b); err != nil {
					return err
				}
			}
			k.mu.Lock()
			defer k.mu.Unlock()
			switch {
			case shared:
				k.c.Store[name] = had
			case found:
				k.c.Store[name] = b
				k.t.Blobs, k.t.Bytes = k.t.Blobs+1, k.t.Bytes+b.Size
			default:
				delete(k.c.Store, name)
				gone = true
			}
			return nil
		})
	}
	err = g.Wait()
	return gone, err
}

// copyStoreFile copies one file of the store, if it still exists, and stores its checksum and size in b.
func (k *backupWriter) copyStoreFile(ctx context.Context, name string, b *StoreFile) (found bool, err error) {
	in, err := download.Open(ctx, k.from.Store, name)
	if gcerrors.Code(err) == gcerrors.NotFound {
		return false, nil
	}
	if err != nil {
		return false, snapshot.WrapStoreError("read", name, err)
	}
	defer in.Close()
	h := xxh3.New()
	if err := k.to.Upload(ctx, b.backupPath(name), io.TeeReader(in, h), &blob.WriterOptions{ContentType: "application/octet-stream"}); err != nil {
		if gcerrors.Code(in.Err()) == gcerrors.NotFound { // the file was deleted before a broken download could continue
			return false, nil
		}
		return false, snapshot.WrapStoreError("copy", name, err)
	}
	b.Sum, b.Size = checksum(h), in.Size() // the file may have been replaced since it was listed
	return true, nil
}
