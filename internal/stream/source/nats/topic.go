package nats

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker/bucket"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// topic implements source.Topic.
type topic struct {
	s        *Stream
	name     string
	identity string
	turn     chan struct{} // lock for opening partitions; holds one token while unlocked

	seen        atomic.Pointer[seenRecord] // result of the last refresh; nil before the first
	recordReads *sharedRead                // refreshes for requests
	indexReads  *sharedRead                // updates of all partitions' indexes of request keys

	mu      sync.Mutex
	parts   []*partition             // guarded by mu; open partitions, which are only ever added to
	former  []int                    // guarded by mu; earlier partition counts of the topic, oldest first
	history frame.SchemaHistory      // guarded by mu; all known schemas
	schemas map[uint64]*arrow.Schema // guarded by mu; the schemas that have been decoded, by fingerprint
	current *arrow.Schema            // guarded by mu; newest known schema
	print   uint64                   // guarded by mu; fingerprint of the current schema
	fitter  *rows.SchemaConverter    // guarded by mu; converts rows to the current schema
}

// updateSchemas adopts the schemas from a topic record, unless the cached ones are at least as new. Schema versions are
// only ever added.
func (t *topic) updateSchemas(h frame.SchemaHistory) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	print := h.CurrentFingerprint()
	if t.current != nil && (print == t.print || t.history.Has(print)) {
		return nil
	}
	current, err := h.Current()
	if err != nil {
		return fmt.Errorf("topic %q: %w", t.name, err)
	}
	t.history, t.current, t.print = h, current, print
	t.fitter = rows.NewSchemaConverter(current, t.s.cfg.Mem)
	return nil
}

// knownSchema returns the schema with a fingerprint, or nil if the known history has none. A schema that it has returned keeps its
// pointer, because readers and appenders compare schemas by pointer.
func (t *topic) knownSchema(print uint64) (s *arrow.Schema, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s = t.schemas[print]; s != nil {
		return s, nil
	}
	if print == t.print {
		s = t.current
	} else if s, err = t.history.Find(print); s == nil || err != nil {
		return nil, wrapError(err, "topic %q", t.name)
	}
	t.schemas[print] = s
	return s, nil
}

func (t *topic) schema() *arrow.Schema {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current
}

func (t *topic) currentSchemaConverter() (*rows.SchemaConverter, uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.fitter, t.print
}

// partitions returns the partitions that are open. The caller must not change the slice.
func (t *topic) partitions() []*partition {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.parts
}

func (t *topic) formerPartitionCounts() []int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.former)
}

// maxParallelRequests limits the number of concurrent requests about a topic's partitions.
const maxParallelRequests = 8

// openNewPartitions opens the usable partitions in r that are not yet open. Only one caller does the work, because a job starts
// one reader per partition at the same time.
func (t *topic) openNewPartitions(ctx context.Context, r topicRecord) error {
	n := r.Partitions
	if r.State == stateGrowing && len(r.Former) > 0 {
		n = r.Former[len(r.Former)-1]
	}
	if n <= len(t.partitions()) {
		return nil
	}
	select {
	case <-t.turn:
		defer func() { t.turn <- struct{}{} }()
	case <-ctx.Done():
		return ctx.Err()
	}
	known := t.partitions()
	if n <= len(known) {
		return nil
	}
	parts := make([]*partition, n-len(known))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(maxParallelRequests)
	for i := range parts {
		g.Go(func() (err error) {
			parts[i], err = t.openPartitionStream(gctx, len(known)+i)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.parts = append(known[:len(known):len(known)], parts...)
	t.former = r.Former
	if r.State == stateGrowing {
		t.former = r.Former[:max(0, len(r.Former)-1)]
	}
	return nil
}

// openPartitionStream opens the JetStream stream of partition p and checks that it belongs to this topic.
func (t *topic) openPartitionStream(ctx context.Context, p int) (*partition, error) {
	st, err := t.s.openJetStream(ctx, streamName(t.name, p))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, fmt.Errorf("partition %d of topic %q is missing from the server; if its store was damaged, look for files that were moved aside: %w", p, t.name, tidemill.ErrCorrupt)
	}
	if err != nil {
		return nil, wrapError(err, "open partition %d of topic %q", p, t.name)
	}
	if got := st.CachedInfo().Config.Metadata[metaIdentity]; got != t.identity {
		return nil, fmt.Errorf("partition %d of topic %q belongs to another topic of that name: %w", p, t.name, tidemill.ErrCorrupt)
	}
	if err := bucket.RaiseReplicationFactor(ctx, t.s.js, st, t.s.cfg.Replicas); err != nil {
		// The partition is still usable with fewer replicas.
		t.s.cfg.Logger.Warn("a partition has fewer replicas than requested", "topic", t.name, "partition", p, "why", err)
	}
	return newPartition(t, p, st), nil
}

// Grow implements source.Topic. It first marks the record as growing, so that another process can complete the
// operation after a crash.
func (t *topic) Grow(ctx context.Context, partitions int) error {
	for {
		r, rev, err := t.readTopicRecord(ctx)
		if err != nil {
			return err
		}
		if err := source.CheckPartitionGrowth(t.name, r.Partitions, partitions); err != nil {
			return err
		}
		if partitions > r.Partitions {
			if r.State == stateReady {
				r.Former = append(r.Former, r.Partitions)
			}
			r.Partitions, r.State = partitions, stateGrowing
			if rev, err = t.s.storeTopicRecord(ctx, t.name, r, rev); errors.Is(err, tidemill.ErrConflict) {
				continue
			} else if err != nil {
				return err
			}
		}
		if r, err = t.s.finishTopicCreation(ctx, t.name, r, rev); errors.Is(err, tidemill.ErrConflict) {
			continue
		} else if err != nil {
			return err
		}
		return t.openNewPartitions(ctx, r)
	}
}

// schemaByFingerprint returns the schema with a fingerprint. It reloads the topic's record if the fingerprint is unknown.
func (t *topic) schemaByFingerprint(ctx context.Context, print uint64) (*arrow.Schema, error) {
	if s, err := t.knownSchema(print); s != nil || err != nil {
		return s, err
	}
	if err := t.refresh(ctx); err != nil {
		return nil, err
	}
	if s, err := t.knownSchema(print); s != nil || err != nil {
		return s, err
	}
	return nil, fmt.Errorf("topic %q has no schema %016x: %w", t.name, print, tidemill.ErrCorrupt)
}

// refresh reloads the topic's record and picks up new schemas and partitions.
func (t *topic) refresh(ctx context.Context) error {
	seen := seenRecord{at: time.Now(), link: t.s.connectionGeneration()}
	r, _, err := t.readTopicRecord(ctx)
	if err != nil {
		return err
	}
	if err := t.updateSchemas(r.Schemas); err != nil {
		return err
	}
	if err := t.openNewPartitions(ctx, r); err != nil {
		return err
	}
	seen.compact, seen.ready, seen.segments = r.Schemas.IsCompact(), r.State == stateReady, r.Schemas.HasSegments()
	t.seen.Store(&seen)
	return nil
}

// readTopicRecord reads the topic's record. It returns tidemill.ErrNotFound if the topic was deleted or recreated.
func (t *topic) readTopicRecord(ctx context.Context) (topicRecord, uint64, error) {
	if err := t.s.checkOpen(); err != nil {
		return topicRecord{}, 0, err
	}
	r, rev, err := t.s.loadTopicRecord(ctx, t.name)
	switch {
	case errors.Is(err, tidemill.ErrNotFound):
		return r, 0, t.deletedError()
	case err != nil:
		return r, 0, err
	case r.Identity != t.identity || r.State == stateDeleting:
		return r, 0, t.deletedError()
	}
	return r, rev, nil
}

func (t *topic) deletedError() error {
	return fmt.Errorf("topic %q was deleted: %w", t.name, tidemill.ErrNotFound)
}

// deletedErrorIfUnanswered returns the error for a deleted topic if that is why a request to one of its partitions has failed, and
// otherwise nil. Nothing listens on the subjects of a deleted partition, but the same holds while the server starts.
func (t *topic) deletedErrorIfUnanswered(ctx context.Context, failure error) error {
	if !errors.Is(failure, nats.ErrNoResponders) && !errors.Is(failure, jetstream.ErrNoStreamResponse) {
		return nil
	}
	if _, _, err := t.readTopicRecord(ctx); errors.Is(err, tidemill.ErrNotFound) {
		return err
	}
	return nil
}

// Info implements source.Topic.
func (t *topic) Info(ctx context.Context) (source.Info, error) {
	if err := t.refresh(ctx); err != nil {
		return source.Info{}, err
	}
	parts := t.partitions()
	in := source.Info{
		Name: t.name, Partitions: len(parts), Former: t.formerPartitionCounts(), Identity: t.identity, Schema: t.schema(),
		First: make(tidemill.Cut, len(parts)), Next: make(tidemill.Cut, len(parts)),
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(maxParallelRequests)
	for i, p := range parts {
		g.Go(func() (err error) {
			b, err := p.bounds(gctx)
			in.First[i], in.Next[i] = b.firstOffset, b.next
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return source.Info{}, err
	}
	return in, nil
}

// Evolve implements source.Topic.
func (t *topic) Evolve(ctx context.Context, schema *arrow.Schema) error {
	for {
		r, rev, err := t.readTopicRecord(ctx)
		if err != nil {
			return err
		}
		current, err := r.Schemas.Current()
		if err != nil {
			return fmt.Errorf("topic %q: %w", t.name, err)
		}
		next, err := rows.EvolveSchema(current, schema)
		if err != nil {
			return fmt.Errorf("topic %q: %w", t.name, err)
		}
		if next == current {
			return t.updateSchemas(r.Schemas)
		}
		if r.Schemas, err = r.Schemas.With(next); err == nil && t.s.shouldFold(ctx, r.Schemas) {
			r.Schemas, err = r.Schemas.Folded()
		}
		if err != nil {
			return fmt.Errorf("topic %q: %w", t.name, err)
		}
		if _, err = t.s.storeTopicRecord(ctx, t.name, r, rev); errors.Is(err, tidemill.ErrConflict) {
			continue
		} else if err != nil {
			return err
		}
		return t.updateSchemas(r.Schemas)
	}
}

// shouldFold reports whether a history of schemas is to be stored folded, which earlier releases cannot read. A process that does
// not know the nodes' releases folds only a history that is about to outgrow a message.
func (s *Stream) shouldFold(ctx context.Context, h frame.SchemaHistory) bool {
	switch {
	case h.IsFolded():
		return true
	case s.cfg.AllReadCompact == nil:
		return h.EarlierBytes() > int(s.nc.MaxPayload())/2
	}
	return h.EarlierBytes() > frame.LongHistoryBytes && s.cfg.AllReadCompact(ctx)
}

func (t *topic) partition(p int) (*partition, error) {
	parts := t.partitions()
	if err := errors.Join(t.s.checkOpen(), source.CheckPartitionIndex(t.name, p, len(parts))); err != nil {
		return nil, err
	}
	return parts[p], nil
}

// LastKey implements source.Topic.
func (t *topic) LastKey(ctx context.Context, p int, prefix string) (string, error) {
	part, err := t.partition(p)
	if err != nil {
		return "", err
	}
	k, err := part.readLastAppendKey(ctx, prefix)
	if err != nil || k.number < 0 {
		return "", err
	}
	return source.FormatAppendKey(prefix, k.number), nil
}

// OffsetAt implements source.Topic.
func (t *topic) OffsetAt(ctx context.Context, p int, at time.Time) (int64, error) {
	part, err := t.partition(p)
	if err != nil {
		return 0, err
	}
	b, err := part.bounds(ctx)
	if err != nil || b.empty() {
		return b.next, err
	}
	// Binary-search for the first message stored at or after the time. Append times increase with sequences.
	best := b.next
	for lo, hi := b.firstSeq, b.lastSeq; lo <= hi; {
		m, err := part.nextValidFrame(ctx, lo+(hi-lo)/2)
		if errors.Is(err, errNone) {
			hi = lo + (hi-lo)/2 - 1
			continue
		}
		if err != nil {
			return 0, err
		}
		if m.time.Before(at) {
			lo = m.seq + 1
		} else {
			best, hi = m.First, min(m.seq, lo+(hi-lo)/2)-1
		}
	}
	return best, nil
}

// Reader implements source.Topic.
func (t *topic) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	part, err := t.partition(p)
	if err != nil {
		return nil, err
	}
	b, err := part.bounds(ctx)
	if err != nil {
		return nil, err
	}
	if err := source.CheckOffset(t.name, p, offset, b.firstOffset, b.next); err != nil {
		return nil, err
	}
	seq, found, err := part.seqForOffset(ctx, b, offset)
	if err != nil {
		return nil, err
	}
	return newReader(part, offset, seq, found), nil
}

// Close implements source.Topic. It does nothing, because handles are shared and own no resources.
func (t *topic) Close() error { return nil }
