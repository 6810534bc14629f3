package nats

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Stream implements source.Stream on JetStream.
type Stream struct {
	cfg Config
	nc  *nats.Conn
	js  jetstream.JetStream

	writer string // name of this process in the queues of writers

	inProcess *inProcessDialer // opens the readers' inboxes if nc's server is in this process; otherwise nil

	closing chan struct{}  // closed by Close
	writers sync.WaitGroup // goroutines that write the partitions' ends to the bucket
	reading atomic.Int64   // number of open readers
	loads   logReadSemaphore

	keeper          atomic.Pointer[SegmentKeeper] // nil unless this process has the object store
	sharesStoreWith atomic.Pointer[Stream]        // reads the segments of a stream that has no keeper; may be nil

	reclaims  singleflight.Group // lets partitions that run out of space at the same time share one attempt to reclaim unused reservations
	reserving chan struct{}      // lock for raising reservations; capacity 1

	mu        sync.Mutex
	kv        jetstream.KeyValue     // guarded by mu; the topics bucket, or nil until it is first used
	replicas  int                    // guarded by mu; number of replicas for new partitions, valid once kv is set
	topics    map[string]*topic      // guarded by mu; open topic handles, shared so that appends to a partition are serialized
	signals   *nats.Subscription     // guarded by mu; receives the signals of writers, or nil before the first append
	records   map[string]largeRecord // guarded by mu; the large topic records that were read last, by topic
	closed    bool                   // guarded by mu; whether the stream has been closed
	diagnosis outOfSpaceDiagnosis    // guarded by mu; cached result of diagnoseOutOfSpace
}

var (
	_ source.Stream              = (*Stream)(nil)
	_ source.StreamWithRetention = (*Stream)(nil)
	_ source.RequestOpener       = (*Stream)(nil)
)

// New returns a Stream that uses nc. The caller still owns the connection. New does no I/O.
func New(nc *nats.Conn, cfg Config) (*Stream, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(cfg.AttemptTimeout))
	if err != nil {
		return nil, wrapError(err, "use JetStream")
	}
	s := &Stream{cfg: cfg, nc: nc, js: js, closing: make(chan struct{}), reserving: make(chan struct{}, 1), loads: make(logReadSemaphore, maxLoads), topics: make(map[string]*topic)}
	s.writer, s.records = rand.Text(), map[string]largeRecord{}
	if server := nc.Opts.InProcessServer; server != nil {
		s.inProcess = &inProcessDialer{server: server, writeTimeout: cfg.AttemptTimeout}
	}
	return s, nil
}

func (s *Stream) checkOpen() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return fmt.Errorf("the stream is closed: %w", tidemill.ErrUnavailable)
	}
	return nil
}

// Create implements source.Stream.
func (s *Stream) Create(ctx context.Context, name string, partitions int, schema *arrow.Schema) (source.Topic, error) {
	if err := errors.Join(source.CheckName("topic", name), source.CheckPartitionCount(name, partitions), s.checkOpen()); err != nil {
		return nil, err
	}
	if schema != nil {
		var err error
		if schema, err = rows.Check(schema); err != nil {
			return nil, fmt.Errorf("topic %q: %w", name, err)
		}
	}
	for {
		r, rev, err := s.loadTopicRecord(ctx, name)
		switch {
		case errors.Is(err, jetstream.ErrKeyNotFound):
			if schema == nil {
				return nil, s.topicNotFoundError(ctx, name)
			}
			schemas, err := frame.SchemaHistory(nil).With(schema)
			if err != nil {
				return nil, err
			}
			r = topicRecord{
				Identity:   strconv.FormatUint(s.cfg.Rand()|1<<63, 36)[:8],
				Partitions: max(1, partitions),
				State:      stateMaking,
				Schemas:    schemas,
			}
			if rev, err = s.storeTopicRecord(ctx, name, r, 0); errors.Is(err, tidemill.ErrConflict) {
				continue
			} else if err != nil {
				return nil, err
			}
		case err != nil:
			return nil, err
		case r.State == stateDeleting:
			if err := s.finishTopicDeletion(ctx, name, r, rev); err != nil && !errors.Is(err, tidemill.ErrConflict) {
				return nil, err
			}
			continue
		}
		if err := source.CheckSamePartitionCount(name, r.Partitions, partitions); err != nil {
			return nil, err
		}
		if schema != nil {
			current, err := r.Schemas.Current()
			if err != nil {
				return nil, err
			}
			if err := rows.CheckTypesFitTopic(current, schema); err != nil {
				return nil, fmt.Errorf("topic %q: %w", name, err)
			}
		}
		if r, err = s.finishTopicCreation(ctx, name, r, rev); errors.Is(err, tidemill.ErrConflict) {
			continue
		} else if err != nil {
			return nil, err
		}
		return s.sharedTopicHandle(ctx, name, r)
	}
}

// finishTopicCreation creates the missing partitions of a topic that is being created or grown, and marks the topic as ready.
func (s *Stream) finishTopicCreation(ctx context.Context, name string, r topicRecord, rev uint64) (topicRecord, error) {
	if r.State == stateReady {
		return r, nil
	}
	reserve := s.initialReservationBytes(ctx, name, int64(max(1, r.Partitions)))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(maxParallelRequests)
	for p := range r.Partitions {
		g.Go(func() error { return s.createPartitionStream(gctx, name, r.Identity, p, reserve) })
	}
	if err := g.Wait(); err != nil {
		return r, err
	}
	if r.State == stateGrowing && r.Schemas.IsCompact() && !retry.Sleep(ctx, recordTrustedFor) {
		return r, ctx.Err()
	}
	r.State = stateReady
	_, err := s.storeTopicRecord(ctx, name, r, rev)
	return r, err
}

func (s *Stream) createPartitionStream(ctx context.Context, name, identity string, p int, reserve int64) error {
	replicas, err := s.ReplicationFactor(ctx)
	if err != nil {
		return err
	}
	err = s.createStream(ctx, partitionConfig(name, identity, p, replicas, cmp.Or(s.cfg.MaxPartitionBytes, reserve)))
	if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return s.adoptExistingPartition(ctx, name, identity, p)
	}
	return wrapError(err, "make partition %d of topic %q", p, name)
}

// adoptExistingPartition accepts an existing partition if it belongs to the same topic. It may have been created before a crash, or
// concurrently by another process.
func (s *Stream) adoptExistingPartition(ctx context.Context, name, identity string, p int) error {
	st, err := s.openJetStream(ctx, streamName(name, p))
	if err != nil {
		return wrapError(err, "open partition %d of topic %q", p, name)
	}
	if got := st.CachedInfo().Config.Metadata[metaIdentity]; got != identity {
		return fmt.Errorf("partition %d of an earlier topic %q still exists, but that topic's record is missing: delete the topic to drop its rows, then create it again: %w",
			p, name, tidemill.ErrExists)
	}
	return nil
}

// Open implements source.Stream.
func (s *Stream) Open(ctx context.Context, name string) (source.Topic, error) {
	if err := errors.Join(source.CheckName("topic", name), s.checkOpen()); err != nil {
		return nil, err
	}
	for {
		r, rev, err := s.loadTopicRecord(ctx, name)
		switch {
		case errors.Is(err, jetstream.ErrKeyNotFound), err == nil && r.State == stateDeleting:
			return nil, s.topicNotFoundError(ctx, name)
		case err != nil:
			return nil, err
		}
		if r, err = s.finishTopicCreation(ctx, name, r, rev); errors.Is(err, tidemill.ErrConflict) {
			continue
		} else if err != nil {
			return nil, err
		}
		return s.sharedTopicHandle(ctx, name, r)
	}
}

// sharedTopicHandle returns the shared handle of a topic, and creates it if there is none with this identity.
func (s *Stream) sharedTopicHandle(ctx context.Context, name string, r topicRecord) (*topic, error) {
	s.mu.Lock()
	t := s.topics[name]
	if t == nil || t.identity != r.Identity {
		t = &topic{s: s, name: name, identity: r.Identity, schemas: map[uint64]*arrow.Schema{}, turn: make(chan struct{}, 1), recordReads: newSharedRead(), indexReads: newSharedRead()}
		t.turn <- struct{}{}
		s.topics[name] = t
	}
	s.mu.Unlock()
	if err := t.updateSchemas(r.Schemas); err != nil {
		return nil, err
	}
	return t, t.openNewPartitions(ctx, r)
}

func (s *Stream) topicNotFoundError(ctx context.Context, name string) error {
	names, err := s.Topics(ctx)
	if err != nil {
		return err
	}
	return source.NotFound(name, names)
}

// Topics implements source.Stream.
func (s *Stream) Topics(ctx context.Context) ([]string, error) {
	if err := s.checkOpen(); err != nil {
		return nil, err
	}
	all, err := s.bucketEntries(ctx, "t.*")
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(all))
	for key, value := range all {
		var r topicRecord
		if json.Unmarshal(value, &r) == nil && (r.State == stateReady || r.State == stateGrowing) {
			names = append(names, unescapeDots(strings.TrimPrefix(key, "t.")))
		}
	}
	slices.Sort(names)
	return names, nil
}

// Delete implements source.Stream. It also drops partitions that were left without a record.
func (s *Stream) Delete(ctx context.Context, name string) error {
	if err := errors.Join(source.CheckName("topic", name), s.checkOpen()); err != nil {
		return err
	}
	for began := false; ; began = true {
		r, rev, err := s.loadTopicRecord(ctx, name)
		if errors.Is(err, jetstream.ErrKeyNotFound) {
			if began { // the record was deleted by a concurrent call, or by this call although the reply was lost
				return nil
			}
			if left, err := s.deleteLeftoverPartitions(ctx, name); left || err != nil {
				return err
			}
			return s.topicNotFoundError(ctx, name)
		}
		if err != nil {
			return err
		}
		if r.State != stateDeleting {
			r.State = stateDeleting
			if rev, err = s.storeTopicRecord(ctx, name, r, rev); errors.Is(err, tidemill.ErrConflict) {
				continue
			} else if err != nil {
				return err
			}
		}
		if err := s.finishTopicDeletion(ctx, name, r, rev); !errors.Is(err, tidemill.ErrConflict) {
			return err
		}
	}
}

// finishTopicDeletion deletes the partitions and bucket entries of a topic that is marked for deletion. It deletes the topic's record
// last.
func (s *Stream) finishTopicDeletion(ctx context.Context, name string, r topicRecord, rev uint64) error {
	for p := range r.Partitions {
		if err := s.deleteJetStream(ctx, streamName(name, p)); err != nil {
			return wrapError(err, "delete partition %d of topic %q", p, name)
		}
	}
	kv, err := s.ensureBucket(ctx)
	if err != nil {
		return err
	}
	for _, pattern := range []string{retentionHolderPattern(name, r.Identity), lastAppendBucketPattern(name, r.Identity), logEndPattern(name, r.Identity), topicKeyPagesPattern(name, r.Identity), formerRetentionHoldersKey(name, r.Identity), retentionPolicyKey(name, r.Identity)} {
		all, err := s.bucketEntries(ctx, pattern)
		if err != nil {
			return err
		}
		for key := range all {
			if err := s.retryBriefly(ctx, func(ctx context.Context) error { return kv.Purge(ctx, key) }); err != nil {
				return wrapError(err, "delete the bucket entries of topic %q", name)
			}
		}
	}
	if err := s.retryBriefly(ctx, func(ctx context.Context) error { return s.deleteRefusals(ctx, name) }); err != nil {
		return err
	}
	if err := s.retryBriefly(ctx, func(ctx context.Context) error {
		return kv.Delete(ctx, topicRecordKey(name), jetstream.LastRevision(rev))
	}); err != nil {
		if isConflict(err) {
			return fmt.Errorf("delete topic %q: %w", name, tidemill.ErrConflict)
		}
		return wrapError(err, "delete the record of topic %q", name)
	}
	s.mu.Lock()
	delete(s.topics, name)
	delete(s.records, name)
	s.mu.Unlock()
	if r.Schemas.HasSegments() {
		s.sweepSegments(ctx)
	}
	return nil
}

func (s *Stream) deleteLeftoverPartitions(ctx context.Context, name string) (found bool, err error) {
	for p := 0; ; p++ {
		st, err := s.openJetStream(ctx, streamName(name, p))
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			return found, nil
		}
		if err != nil {
			return found, wrapError(err, "look for partitions of topic %q", name)
		}
		if st.CachedInfo().Config.Metadata[metaTopic] != name {
			return found, nil
		}
		if err := s.deleteJetStream(ctx, streamName(name, p)); err != nil {
			return found, wrapError(err, "delete partition %d of topic %q", p, name)
		}
		found = true
	}
}

// Close makes further calls fail, and waits until the partitions' ends are written to the bucket. It does not close the
// connection or open readers. Close the readers first.
func (s *Stream) Close() error {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		close(s.closing)
		if s.signals != nil {
			_ = s.signals.Unsubscribe() // this fails only if the connection is closed, which ends the subscription too
		}
	}
	s.mu.Unlock()
	s.writers.Wait()
	return nil
}
