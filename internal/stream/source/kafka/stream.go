package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Stream implements source.Stream on Kafka.
type Stream struct {
	cfg    Config
	secure []kgo.Opt
	c      *client
	polls  *sharedFetcher // fetch requests shared by all readers
	plain  *recordFormat  // decoding settings for plain records; nil for format arrow
	// failures maps each *prefetcher whose last attempt has failed to that error.
	failures sync.Map

	mu     sync.Mutex
	topics map[string]*arrowTopic // guarded by mu; open topic handles, shared so that appends to a partition are serialized
	closed bool                   // guarded by mu; whether the stream has been closed
}

var _ source.Stream = (*Stream)(nil)

// New returns a Stream that has not connected yet. It reads the files that cfg.Spec names.
func New(cfg Config) (*Stream, error) {
	s, err := newStream(cfg)
	if err != nil || s.plain == nil {
		return s, err
	}
	if err := s.plain.setColumns(cfg.Spec.Schema); err != nil {
		_ = s.Close()
		return nil, err
	}
	return s, nil
}

// newStream returns a Stream that has not connected yet. Unlike New, it leaves the columns of plain records unset.
func newStream(cfg Config) (*Stream, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	s := &Stream{cfg: cfg, topics: make(map[string]*arrowTopic)}
	var err error
	if cfg.messageFormat() != tidemill.KafkaArrow {
		if s.plain, err = newRecordFormat(cfg.Spec, cfg.Registry); err != nil {
			return nil, err
		}
	}
	if s.secure, err = cfg.securityOptions(); err != nil {
		return nil, err
	}
	if s.c, err = newClient(&s.cfg, s.secure); err != nil {
		return nil, err
	}
	waits, err := newClient(&s.cfg, s.secure)
	if err != nil {
		s.c.Close()
		return nil, err
	}
	s.polls = newSharedFetcher(&s.cfg, waits)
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

// readFailure returns an error that a reader of the topic is retrying, or nil. Such an error may concern the schema registry, or
// fetches alone, so that other requests succeed.
func (s *Stream) readFailure(topic string) (err error) {
	for key, failure := range s.failures.Range {
		if a, ok := key.(*prefetcher); ok && a.fetch.topic == topic {
			err, _ = failure.(error)
		}
	}
	return err
}

// checkName validates a topic name. For format arrow, the name must be short enough to take indexSuffix.
func (s *Stream) checkName(name string) error {
	if strings.HasSuffix(name, indexSuffix) {
		return tidemill.Invalid("the topic name %q is reserved for an index topic", "use another name", name)
	}
	most := source.MaxKafkaNameLength
	if s.plain == nil {
		most -= len(indexSuffix)
	}
	return source.CheckNameWithMaxLength("topic", name, most)
}

// readOnlyError returns the error for a write operation on a topic of plain records.
func (s *Stream) readOnlyError(what string) error {
	return tidemill.Invalid("%s: a Kafka topic of %s records is read-only, because duplicate writes cannot be detected in it",
		"produce with the program that owns the topic; or use format: arrow, into which `tidemill produce --kafka` writes each row once", what, s.cfg.messageFormat())
}

// Create implements source.Stream. For format arrow it creates the topic and its index, and adopts an existing Kafka
// topic if that is empty. A topic of plain records must already exist.
func (s *Stream) Create(ctx context.Context, name string, partitions int, schema *arrow.Schema) (source.Topic, error) {
	if err := errors.Join(s.checkName(name), source.CheckPartitionCount(name, partitions), s.checkOpen()); err != nil {
		return nil, err
	}
	if s.plain != nil {
		t, err := s.Open(ctx, name)
		if errors.Is(err, tidemill.ErrNotFound) && schema != nil {
			err = s.readOnlyError("create topic " + name)
		}
		if err != nil {
			return nil, err
		}
		in, err := t.Info(ctx)
		if err != nil {
			return nil, err
		}
		if err := source.CheckSamePartitionCount(name, in.Partitions, partitions); err != nil {
			return nil, err
		}
		if schema != nil {
			if err := rows.CheckTypesFitTopic(s.plain.schema, schema); err != nil {
				return nil, fmt.Errorf("topic %q: %w", name, err)
			}
		}
		return t, nil
	}
	if schema != nil {
		var err error
		if schema, err = rows.Check(schema); err != nil {
			return nil, fmt.Errorf("topic %q: %w", name, err)
		}
	}
	t, err := s.openArrowTopic(ctx, name)
	if errors.Is(err, tidemill.ErrNotFound) && schema != nil {
		t, err = s.createTopicAndIndex(ctx, name, partitions, schema)
	}
	if err != nil {
		return nil, err
	}
	if err := source.CheckSamePartitionCount(name, len(t.knownPartitions()), partitions); err != nil {
		return nil, err
	}
	if schema != nil {
		if err := rows.CheckTypesFitTopic(t.schema(), schema); err != nil {
			return nil, fmt.Errorf("topic %q: %w", name, err)
		}
	}
	return t, nil
}

// createTopicAndIndex creates a topic and its index, or completes a creation that was interrupted.
func (s *Stream) createTopicAndIndex(ctx context.Context, name string, partitions int, schema *arrow.Schema) (*arrowTopic, error) {
	edit, err := frame.SchemaHistory(nil).With(schema)
	if err != nil {
		return nil, err
	}
	// Disable retention, so that only an operator removes rows. Use the brokers' timestamps, so that times increase
	// with offsets.
	if err := s.c.createTopic(ctx, name, max(1, partitions), map[string]string{
		"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1", "message.timestamp.type": "LogAppendTime",
	}, "message.timestamp.type"); err != nil {
		return nil, err
	}
	data, err := s.c.pollMetadataUntil(ctx, name, topicMetadata.hasAllLeaders)
	if err != nil {
		return nil, err
	}
	if err := source.CheckSamePartitionCount(name, len(data.leaders), partitions); err != nil {
		return nil, err
	}
	for p := range data.leaders {
		switch _, end, err := s.c.committedOffsetRange(ctx, name, p); {
		case err != nil:
			return nil, err
		case end > 0:
			// A starting broker may have hidden the topic, or another producer has just created it.
			if t, err := s.openArrowTopic(ctx, name); !errors.Is(err, tidemill.ErrNotFound) {
				return t, err
			}
			return nil, fmt.Errorf("topic %q holds records that are not Tidemill's: %w; use another name, or read it with stream.kafka.format", name, tidemill.ErrExists)
		}
	}
	for {
		if err := s.c.createTopic(ctx, name+indexSuffix, len(data.leaders), map[string]string{
			"cleanup.policy": "compact", "segment.bytes": "16777216", "min.cleanable.dirty.ratio": "0.1",
		}, "segment.bytes", "min.cleanable.dirty.ratio"); err != nil {
			return nil, err
		}
		ix, err := s.c.pollMetadataUntil(ctx, name+indexSuffix, topicMetadata.hasAllLeaders)
		if err != nil {
			return nil, err
		}
		t := newArrowTopic(s, name, data, ix)
		stale, err := t.initMetadata(ctx, data, ix, edit)
		if err == nil && !stale {
			stale, err = t.hasOrphanedIndex(ctx)
		}
		if !stale {
			if err != nil {
				t.closeProducers()
				return nil, err
			}
			return s.findOrRegisterTopic(t), nil
		}
		// The index was left behind by an unfinished deletion of an earlier topic with this name.
		t.closeProducers()
		if err := s.deleteAndWait(ctx, name+indexSuffix, ix.id); err != nil {
			return nil, err
		}
	}
}

// findOrRegisterTopic returns the existing handle for t's topic if there is one. Otherwise it registers and returns t.
func (s *Stream) findOrRegisterTopic(t *arrowTopic) *arrowTopic {
	s.mu.Lock()
	defer s.mu.Unlock()
	if other := s.topics[t.name]; other != nil && other.id == t.id {
		t.closeProducers()
		return other
	}
	if !s.closed {
		s.topics[t.name] = t
	}
	return t
}

// Open implements source.Stream.
func (s *Stream) Open(ctx context.Context, name string) (source.Topic, error) {
	if err := errors.Join(s.checkName(name), s.checkOpen()); err != nil {
		return nil, err
	}
	if s.plain == nil {
		t, err := s.openArrowTopic(ctx, name)
		if err != nil {
			return nil, err
		}
		return t, nil
	}
	m, err := s.c.fetchTopicMetadata(ctx, name)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, s.topicNotFoundError(ctx, name)
	}
	if err != nil {
		return nil, err
	}
	t := &plainRecordTopic{s: s, name: name, cluster: m.cluster, id: m.id}
	if s.cfg.Spec.Compacted {
		return t, nil
	}
	holes, err := s.c.isTopicCompacted(ctx, name)
	if err != nil {
		return nil, err
	}
	if holes {
		return nil, tidemill.Invalid("topic %q is compacted (cleanup.policy): rows vanish from the middle of its log",
			"set its cleanup.policy to delete; or write compacted: true under stream.kafka to train on the remaining rows (a replay may then find fewer)", name)
	}
	return t, nil
}

// openArrowTopic returns the shared handle of a topic, and creates it if there is none for the topic's current incarnation.
func (s *Stream) openArrowTopic(ctx context.Context, name string) (*arrowTopic, error) {
	found, err := s.c.fetchMetadata(ctx, name, name+indexSuffix)
	if err != nil {
		return nil, err
	}
	data, ok := found[name]
	ix, indexed := found[name+indexSuffix]
	if !ok {
		return nil, s.topicNotFoundError(ctx, name)
	}
	if !indexed {
		return nil, fmt.Errorf("topic %q has no Tidemill index: %w; if it holds plain records, set stream.kafka.format", name, tidemill.ErrNotFound)
	}
	s.mu.Lock()
	t := s.topics[name]
	s.mu.Unlock()
	if t != nil && t.id == data.id {
		if err := t.reloadMetadata(ctx); t.id != (topicID{}) || !errors.Is(err, tidemill.ErrNotFound) {
			return t, err
		}
		s.mu.Lock()
		if s.topics[name] == t { // the topic was recreated, so discard the old handle
			delete(s.topics, name)
		}
		s.mu.Unlock()
		t.closeProducers()
	}
	t = newArrowTopic(s, name, data, ix)
	err = t.reloadMetadata(ctx)
	if err == nil {
		var stale bool
		if stale, err = t.hasOrphanedIndex(ctx); stale {
			err = fmt.Errorf("topic %q was deleted and recreated, but its index was not: %w", name, tidemill.ErrNotFound)
		}
	}
	if err != nil {
		t.closeProducers()
		return nil, err
	}
	return s.findOrRegisterTopic(t), nil
}

func (s *Stream) topicNotFoundError(ctx context.Context, name string) error {
	names, err := s.Topics(ctx)
	if err != nil {
		return err
	}
	return source.NotFound(name, names)
}

// Topics implements source.Stream. For format arrow it lists only the topics that have an index.
func (s *Stream) Topics(ctx context.Context) ([]string, error) {
	if err := s.checkOpen(); err != nil {
		return nil, err
	}
	found, err := s.c.fetchMetadata(ctx)
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(found))
	for n := range found {
		_, indexed := found[n+indexSuffix]
		if !strings.HasSuffix(n, indexSuffix) && (s.plain != nil || indexed) {
			names = append(names, n)
		}
	}
	slices.Sort(names)
	return names, nil
}

// Delete implements source.Stream. It deletes the rows before the index, because a leftover index is recognized as
// stale by the topic id in it.
func (s *Stream) Delete(ctx context.Context, name string) error {
	if err := errors.Join(s.checkName(name), s.checkOpen()); err != nil {
		return err
	}
	if s.plain != nil {
		return s.readOnlyError("delete topic " + name)
	}
	found, err := s.c.fetchMetadata(ctx, name, name+indexSuffix)
	if err != nil {
		return err
	}
	data, ok := found[name]
	ix, indexed := found[name+indexSuffix]
	switch {
	case !ok && !indexed:
		return s.topicNotFoundError(ctx, name)
	case ok && !indexed:
		return tidemill.Invalid("topic %q has no Tidemill index", "delete it with Kafka's own tools", name)
	}
	if ok {
		if err := s.deleteAndWait(ctx, name, data.id); err != nil {
			return err
		}
	}
	if err := s.deleteAndWait(ctx, name+indexSuffix, ix.id); err != nil {
		return err
	}
	s.mu.Lock()
	t := s.topics[name]
	delete(s.topics, name)
	s.mu.Unlock()
	if t != nil {
		t.markDeleted()
		t.closeProducers()
	}
	if !ok {
		return s.topicNotFoundError(ctx, name)
	}
	return nil
}

// deleteAndWait deletes a topic and waits until it has disappeared from the metadata.
func (s *Stream) deleteAndWait(ctx context.Context, topic string, id topicID) error {
	if err := s.c.deleteTopic(ctx, topic); err != nil {
		return err
	}
	_, err := s.c.pollMetadataUntil(ctx, topic, func(m topicMetadata) bool { return len(m.leaders) == 0 || m.id != id })
	if err == nil {
		s.c.expected.markGone(topic)
	}
	return err
}

// Close closes the producers and connections. Further calls fail, including those of open readers.
func (s *Stream) Close() error {
	s.mu.Lock()
	topics := s.topics
	was := s.closed
	s.topics, s.closed = nil, true
	s.mu.Unlock()
	if was {
		return nil
	}
	for _, t := range topics {
		t.closeProducers()
	}
	s.c.Close()
	s.polls.close()
	if s.plain != nil && s.plain.registry != nil {
		s.plain.registry.close()
	}
	return nil
}
