package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// # Arrow topics
//
// An append writes the message and its index record in one transaction. Each partition has one transactional id. Taking over that id
// settles any open transaction and fences the previous producer. After a conflict or a lost answer, the index shows (append.go) whether the
// rows arrived. A key is deduplicated even after retention has removed its rows.
//
// Rejected:
//   - Offsets as pairs of message and row. A batch would not be a simple range.
//   - Keys only in message headers. Finding the last key would mean reading the whole topic.
//   - One transactional id per process. It fences no other process, so two producers would both assign offsets.
//
// Limits. Looking up a key older than the last one scans the log; produce never does this. The client library must be 1.22.4 or newer:
// earlier releases could abort the first transaction on a topic and report it as committed.

// arrowTopic implements source.Topic for a topic that Tidemill writes. Each message is a frame: a batch of Arrow rows
// with a header (package frame).
type arrowTopic struct {
	s       *Stream
	name    string
	cluster string
	id      topicID
	index   topicID
	zero    *partition // partition 0, whose index holds the topic's record

	mu      sync.Mutex
	parts   []*partition // guarded by mu; the slice is replaced when the topic grows, and never modified
	former  []int        // guarded by mu; earlier partition counts of the topic, oldest first
	deleted bool         // guarded by mu; whether the topic was deleted
	// guarded by mu; the topic's identifier (topicMetadataRecord.Topic) if the brokers assign no ids; "" until it is known
	recordName string
	history    frame.SchemaHistory      // guarded by mu; all known schemas, of which known has those that were decoded
	known      map[uint64]*arrow.Schema // guarded by mu; all known schema versions, by fingerprint
	current    *arrow.Schema            // guarded by mu; newest known schema
	print      uint64                   // guarded by mu; fingerprint of the current schema
	fitter     *rows.SchemaConverter    // guarded by mu; converts rows to the current schema
}

// partition is one partition of an arrowTopic. It consists of the Kafka partition with the rows and the matching
// partition of the index topic.
type partition struct {
	t     *arrowTopic
	p     int
	index *appendIndexCache
	turn  chan struct{} // append lock; holds one token, which a goroutine takes before it appends

	mu    sync.Mutex
	prod  *kgo.Client // guarded by mu; producer that holds the transactional id; nil if there is none
	start int64       // guarded by mu; Kafka log start offset for which the first row offset is cached; -1 if none is cached
	first int64       // guarded by mu; cached offset of the first row in the log
}

func newArrowTopic(s *Stream, name string, data, ix topicMetadata) *arrowTopic {
	t := &arrowTopic{s: s, name: name, cluster: data.cluster, id: data.id, index: ix.id, known: map[uint64]*arrow.Schema{}}
	t.zero = t.newPartition(0)
	t.parts = []*partition{t.zero}
	return t
}

func (t *arrowTopic) newPartition(p int) *partition {
	part := &partition{t: t, p: p, index: newAppendIndexCache(t.s.c, t.name+indexSuffix, t.index, p), turn: make(chan struct{}, 1), start: -1}
	part.turn <- struct{}{}
	return part
}

// knownPartitions returns the partitions that this handle has seen so far.
func (t *arrowTopic) knownPartitions() []*partition {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.parts
}

// closeProducers closes the producers of all partitions.
func (t *arrowTopic) closeProducers() {
	for _, p := range t.knownPartitions() {
		p.closeProducer(nil)
	}
}

func (p *partition) String() string { return fmt.Sprintf("topic %q partition %d", p.t.name, p.p) }

// applyMetadata updates the handle's partitions and schemas from the topic's record.
func (t *arrowTopic) applyMetadata(r *topicMetadataRecord) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.Partitions > len(t.parts) {
		parts := slices.Clone(t.parts)
		for p := len(parts); p < r.Partitions; p++ {
			parts = append(parts, t.newPartition(p))
		}
		t.parts, t.former = parts, r.Former
	}
	print := r.Schemas.CurrentFingerprint()
	if t.current != nil && (print == t.print || t.history.Has(print)) {
		return nil
	}
	s, err := r.Schemas.Current()
	if err != nil {
		return fmt.Errorf("topic %q: %w", t.name, err)
	}
	t.history, t.known[print] = r.Schemas, s
	t.current, t.print, t.fitter = s, print, rows.NewSchemaConverter(s, t.s.cfg.Mem)
	return nil
}

// knownSchema returns the schema with a fingerprint, or nil if the known history has none. A schema keeps its pointer, because
// readers and appenders compare schemas by pointer.
func (t *arrowTopic) knownSchema(print uint64) (s *arrow.Schema, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s = t.known[print]; s == nil {
		if s, err = t.history.Find(print); err != nil {
			return nil, fmt.Errorf("topic %q: %w", t.name, err)
		}
		t.known[print] = s
	}
	return s, nil
}

func (t *arrowTopic) schema() *arrow.Schema {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current
}

func (t *arrowTopic) currentSchemaConverter() (*rows.SchemaConverter, uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.fitter, t.print
}

// schemaByFingerprint returns the schema with a fingerprint. It reloads the index if the fingerprint is unknown.
func (t *arrowTopic) schemaByFingerprint(ctx context.Context, print uint64) (*arrow.Schema, error) {
	for again := false; ; again = true {
		if s, err := t.knownSchema(print); s != nil || err != nil {
			return s, err
		}
		if again {
			return nil, fmt.Errorf("topic %q has no schema %016x: %w", t.name, print, tidemill.ErrCorrupt)
		}
		if err := t.reloadMetadata(ctx); err != nil {
			return nil, err
		}
	}
}

// reloadMetadata reloads the topic's record. It returns tidemill.ErrNotFound if the topic is still being created, or was
// deleted or recreated.
func (t *arrowTopic) reloadMetadata(ctx context.Context) error {
	if err := t.checkExists(ctx); err != nil {
		return err
	}
	var found *topicMetadataRecord
	if err := t.zero.index.read(ctx, func() { found = t.zero.index.topicRec }); err != nil {
		return err
	}
	if !t.isOwnMetadataRecord(found) {
		return fmt.Errorf("topic %q is still being created: %w", t.name, tidemill.ErrNotFound)
	}
	return t.applyMetadata(found)
}

// checkExists returns tidemill.ErrNotFound if the topic was deleted or recreated.
func (t *arrowTopic) checkExists(ctx context.Context) error {
	if err := t.s.checkOpen(); err != nil {
		return err
	}
	t.mu.Lock()
	over := t.deleted
	t.mu.Unlock()
	if over {
		return topicDeletedError(t.name)
	}
	m, err := t.s.c.fetchTopicMetadata(ctx, t.name)
	if errors.Is(err, tidemill.ErrNotFound) || err == nil && m.id != t.id {
		t.markDeleted()
		return topicDeletedError(t.name)
	}
	return err
}

// markDeleted records that the topic was deleted. If the brokers assign no topic ids, this keeps the handle from using
// a new topic of the same name.
func (t *arrowTopic) markDeleted() {
	t.mu.Lock()
	t.deleted = true
	t.mu.Unlock()
}

func formatTopicIdentity(cluster, id string) string { return "kafka/" + cluster + "/" + id }

// newIncarnationID returns the value of topicMetadataRecord.Topic for a new topic. It is the topic's id, or a random number if the brokers
// assign no ids.
func (t *arrowTopic) newIncarnationID() string {
	if t.id != (topicID{}) {
		return t.id.String()
	}
	return fmt.Sprintf("%016x%016x", t.s.cfg.Rand(), t.s.cfg.Rand())
}

// isOwnMetadataRecord reports whether r is this topic's record. If the topic has no id, the first record seen is accepted.
func (t *arrowTopic) isOwnMetadataRecord(r *topicMetadataRecord) bool {
	if r == nil {
		return false
	}
	if t.id != (topicID{}) {
		return r.Topic == t.id.String()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.recordName == "" {
		t.recordName = r.Topic
	}
	return r.Topic == t.recordName
}

// identity returns the value of source.Info.Identity for the topic.
func (t *arrowTopic) identity() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.id == (topicID{}) {
		return formatTopicIdentity(t.cluster, t.recordName)
	}
	return formatTopicIdentity(t.cluster, t.id.String())
}

// hasOrphanedIndex reports whether the index was left behind by a deleted topic. The check is needed only for topics without
// ids. An append reaches the log before the index, so an index that lists rows of a never-written log must be stale.
func (t *arrowTopic) hasOrphanedIndex(ctx context.Context) (bool, error) {
	if t.id != (topicID{}) {
		return false, nil
	}
	m, err := t.s.c.fetchTopicMetadata(ctx, t.name)
	if err != nil {
		return false, err
	}
	for _, p := range t.knownPartitions() {
		next := int64(0)
		if err := p.index.read(ctx, func() { next = p.index.next }); err != nil {
			return false, err
		}
		if p.p >= len(m.leaders) {
			return true, nil
		}
		if next == 0 {
			continue
		}
		written, err := t.s.c.listOffsets(ctx, t.name, []int{p.p}, latest, false)
		if err != nil || written[0] == 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// Info implements source.Topic.
func (t *arrowTopic) Info(ctx context.Context) (source.Info, error) {
	if err := t.reloadMetadata(ctx); err != nil {
		return source.Info{}, err
	}
	t.mu.Lock()
	parts, former := t.parts, slices.Clone(t.former)
	t.mu.Unlock()
	in := source.Info{
		Name: t.name, Partitions: len(parts), Former: former, Identity: t.identity(), Schema: t.schema(),
		First: make(tidemill.Cut, len(parts)), Next: make(tidemill.Cut, len(parts)),
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for i, p := range parts {
		g.Go(func() (err error) {
			in.First[i], in.Next[i], err = p.offsetBounds(gctx)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return source.Info{}, err
	}
	in.ReadFailure = t.s.readFailure(t.name)
	return in, nil
}

// offsetBounds returns the offsets that the partition holds: [first, next).
func (p *partition) offsetBounds(ctx context.Context) (first, next int64, err error) {
	// Read the index first: every append that it lists has been committed by the time the log is read.
	if err := p.index.read(ctx, func() { next = p.index.next }); err != nil {
		return 0, 0, err
	}
	start, end, err := p.t.s.c.awaitCommittedRange(ctx, p.t.name, p.p)
	if err != nil {
		return 0, 0, err
	}
	p.mu.Lock()
	known, first := p.start == start, p.first
	p.mu.Unlock()
	if known {
		return first, next, nil
	}
	_, f, found, err := p.firstFrameIn(ctx, start, end)
	if err != nil || !found {
		return next, next, err
	}
	p.mu.Lock()
	p.start, p.first = start, f.First
	p.mu.Unlock()
	return f.First, max(next, f.Next()), nil
}

// scanCommittedFrames calls f for each committed frame at the Kafka offsets [at, end), until f returns false. It skips messages that
// are not frames.
func (p *partition) scanCommittedFrames(ctx context.Context, at, end int64, maxBytes int32, f func(r *kgo.Record, m frame.Frame) bool) error {
	fetch := newFetcher(p.t.s.c, p.t.name, p.t.id, p.p, false)
	fetch.maxBytes = maxBytes
	for at < end {
		var got fetchResult
		err := p.t.s.c.retryTransient(ctx, p.t.name, func() (err error) {
			if got, err = fetch.fetch(ctx, at); err == nil && got.next == at {
				err = fmt.Errorf("%v: offset %d is not available yet: %w", p, at, tidemill.ErrUnavailable)
			}
			return err
		})
		if err != nil {
			return err
		}
		for _, r := range got.records {
			if r.Offset >= end {
				return nil
			}
			if m, err := frame.Parse(r.Value); err == nil && !f(r, m) {
				return nil
			}
		}
		at = got.next
	}
	return nil
}

// firstFrameIn returns the first committed frame at the Kafka offsets [at, end).
func (p *partition) firstFrameIn(ctx context.Context, at, end int64) (r *kgo.Record, f frame.Frame, found bool, err error) {
	err = p.scanCommittedFrames(ctx, at, end, 1, func(got *kgo.Record, m frame.Frame) bool {
		r, f, found = got, m, true
		return false
	})
	return r, f, found, err
}

// findKafkaOffset returns the Kafka offset at which to start reading for a row offset. No earlier message holds that row or a
// later one.
func (p *partition) findKafkaOffset(ctx context.Context, offset int64) (int64, error) {
	lo, end, err := p.t.s.c.awaitCommittedRange(ctx, p.t.name, p.p)
	if err != nil {
		return 0, err
	}
	for hi := end; lo < hi; {
		mid := lo + (hi-lo)/2
		r, f, found, err := p.firstFrameIn(ctx, mid, hi)
		switch {
		case err != nil:
			return 0, err
		case !found, f.First > offset:
			hi = mid
		case f.Next() <= offset:
			lo = r.Offset + 1
		default:
			return r.Offset, nil
		}
	}
	return lo, nil
}

func (t *arrowTopic) partition(p int) (*partition, error) {
	parts := t.knownPartitions()
	if err := errors.Join(t.s.checkOpen(), source.CheckPartitionIndex(t.name, p, len(parts))); err != nil {
		return nil, err
	}
	return parts[p], nil
}

// LastKey implements source.Topic.
func (t *arrowTopic) LastKey(ctx context.Context, p int, prefix string) (string, error) {
	part, err := t.partition(p)
	if err != nil {
		return "", err
	}
	if err := t.checkExists(ctx); err != nil {
		return "", err
	}
	last, ok := lastKeyedAppend{}, false
	if err := part.index.read(ctx, func() { last, ok = part.index.keys[prefix] }); err != nil || !ok {
		return "", err
	}
	return source.FormatAppendKey(prefix, last.Number), nil
}

// OffsetAt implements source.Topic. Kafka's timestamps have millisecond precision.
func (t *arrowTopic) OffsetAt(ctx context.Context, p int, at time.Time) (int64, error) {
	part, err := t.partition(p)
	if err != nil {
		return 0, err
	}
	if err := t.checkExists(ctx); err != nil {
		return 0, err
	}
	_, next, err := part.offsetBounds(ctx)
	if err != nil {
		return 0, err
	}
	from, err := t.s.c.listOffsets(ctx, t.name, []int{p}, ceilUnixMillis(at), true)
	if err != nil || from[0] < 0 {
		return next, err
	}
	_, end, err := t.s.c.awaitCommittedRange(ctx, t.name, p)
	if err != nil {
		return 0, err
	}
	_, f, found, err := part.firstFrameIn(ctx, from[0], end)
	if err != nil || !found {
		return next, err
	}
	return f.First, nil
}

// ceilUnixMillis returns at in Unix milliseconds, rounded up. Times before 1970 give 0.
func ceilUnixMillis(at time.Time) int64 {
	ms := at.UnixMilli()
	if at.After(time.UnixMilli(ms)) {
		ms++
	}
	return max(0, ms)
}

// Reader implements source.Topic.
func (t *arrowTopic) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	part, err := t.partition(p)
	if err != nil {
		return nil, err
	}
	if err := t.checkExists(ctx); err != nil {
		return nil, err
	}
	first, next, err := part.offsetBounds(ctx)
	if err != nil {
		return nil, err
	}
	if offset >= 0 && offset < first {
		return nil, expiredOffsetError(t.name, p, offset, first)
	}
	if err := source.CheckOffset(t.name, p, offset, first, next); err != nil {
		return nil, err
	}
	at, err := part.findKafkaOffset(ctx, offset)
	if err != nil {
		return nil, err
	}
	return newArrowReader(part, offset, at, next), nil
}

// Retain implements source.Topic. Kafka's retention depends only on the topic's settings, and `tidemill produce`
// creates topics with unlimited retention. Retain therefore only checks that the rows from the offsets in cut on still
// exist, and commits these offsets to the spec's consumer group, if there is one.
func (t *arrowTopic) Retain(ctx context.Context, holder string, cut tidemill.Cut) error {
	if err := errors.Join(source.CheckName("holder", holder), t.s.checkOpen()); err != nil {
		return err
	}
	if cut == nil {
		return nil
	}
	parts := t.knownPartitions()
	if err := source.CheckCut(t.name, cut, len(parts)); err != nil {
		return err
	}
	if err := t.checkExists(ctx); err != nil {
		return err
	}
	at := make([]int64, len(cut))
	for i, p := range parts[:len(cut)] {
		first, _, err := p.offsetBounds(ctx)
		if err != nil {
			return err
		}
		if cut[i] < first {
			return source.DeletedByRetentionError(t.name, i, cut[i], first)
		}
		if t.s.cfg.Spec.Group != "" {
			if at[i], err = p.findKafkaOffset(ctx, cut[i]); err != nil {
				return err
			}
		}
	}
	t.s.commitConsumerOffsets(ctx, t.name, t.id, at)
	return nil
}

// commitConsumerOffsets commits a job's offsets to the spec's consumer group. A failure is only logged, because only
// dashboards read these offsets.
func (s *Stream) commitConsumerOffsets(ctx context.Context, topic string, id topicID, offsets []int64) {
	if s.cfg.Spec.Group == "" {
		return
	}
	if err := s.c.commitGroupOffsets(ctx, s.cfg.Spec.Group, topic, id, offsets); err != nil && ctx.Err() == nil {
		s.cfg.Logger.Warn("could not commit the job's offsets to the consumer group", "group", s.cfg.Spec.Group, "topic", topic, "err", err)
	}
}

// Close implements source.Topic. It does nothing, because handles are shared and the Stream owns their resources.
func (t *arrowTopic) Close() error { return nil }
