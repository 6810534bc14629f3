package nats

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file handles compact topics, which store small appends in compact frames. Earlier releases cannot open such a topic.
// So all its users follow the rule for growth that lets a process trust the topic's record for a moment.
//
// # Events that come one by one
//
// Arrow's metadata for one row is ten times the size of its values, and a round trip to the server costs more than parsing the row. Three
// rules make such a request cheap.
//
//   - The usual request reads nothing first. A process looks the key up in memory. The append's sequence condition fails if another process
//     has appended, so the lookup is still exact.
//
// Earlier releases would take a compact message for a foreign one, skip its rows and reuse its offsets. So a topic becomes compact only
// when all nodes can read it (node/upgrade_gate.go), and its record then makes those releases refuse it.
//
// Rejected:
//   - NATS's atomic batches. The server stages each in a file store of its own, and every event would still be a message.
//   - Compressing Arrow messages. Readers would pay for the metadata twice.
//   - Dropping the sequence condition to save its 50 bytes. It is what keeps offsets unique between processes.

// recordTrustedFor is how long OpenForRequest relies on the record of a compact topic. A topic that grows stays in the state
// stateGrowing for at least as long. A request is therefore never stored under the new number of partitions while its
// retry can still be stored under the former one.
const recordTrustedFor = 250 * time.Millisecond

// seenRecord is what a process knows from its last read of a topic's record.
type seenRecord struct {
	at      time.Time // time at which the read began
	link    uint64    // number of the connection on which it was read
	compact bool
	ready   bool
	// segments is true if the topic may have messages that refer to segments.
	segments bool
}

// isCompact reports whether the topic is known to be compact.
func (t *topic) isCompact() bool {
	seen := t.seen.Load()
	return seen != nil && seen.compact && seen.link == t.s.connectionGeneration()
}

// UseCompactMessages implements source.Compactor. After a failure the topic keeps its format, and a later call tries again.
func (t *topic) UseCompactMessages(ctx context.Context) {
	if t.isCompact() || t.s.cfg.AllReadCompact == nil || !t.s.cfg.AllReadCompact(ctx) {
		return
	}
	err := t.recordReads.do(ctx, func(ctx context.Context) error {
		r, rev, err := t.readTopicRecord(ctx)
		if err != nil {
			return err
		}
		if r.State == stateReady && !r.Schemas.IsCompact() {
			r.Schemas = r.Schemas.Compact()
			if _, err := t.s.storeTopicRecord(ctx, t.name, r, rev); err != nil {
				return err
			}
			t.s.cfg.Logger.Info("the topic now stores small appends compactly", "topic", t.name)
		}
		return t.refresh(ctx)
	})
	if err != nil {
		t.s.cfg.Logger.Debug("the topic keeps its message format for now", "topic", t.name, "err", err)
	}
}

// hasTrustedRecord reports whether the topic is compact, and was ready a moment ago.
func (t *topic) hasTrustedRecord() bool {
	seen := t.seen.Load()
	return t.isCompact() && seen.ready && time.Since(seen.at) < recordTrustedFor
}

// OpenForRequest implements source.RequestOpener, for compact topics.
func (s *Stream) OpenForRequest(ctx context.Context, name string) (source.Topic, source.Info, bool) {
	s.mu.Lock()
	t := s.topics[name]
	s.mu.Unlock()
	if t == nil || !t.isCompact() {
		return nil, source.Info{}, false
	}
	if !t.hasTrustedRecord() {
		ctx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
		defer cancel()
		if t.recordReads.do(ctx, t.refresh) != nil || !t.hasTrustedRecord() {
			return nil, source.Info{}, false
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	info := source.Info{Name: name, Partitions: len(t.parts), Former: slices.Clone(t.former), Identity: t.identity, Schema: t.current}
	// With one partition, the conditional publish of Append is enough to detect a key that another process has stored.
	return &requestTopic{topic: t, indexed: info.Partitions == 1}, info, true
}

// requestTopic is a topic that is open for one request. It looks the request's keys up in memory.
type requestTopic struct {
	*topic
	indexed bool // whether the partitions' indexes of request keys are recent enough for this request
}

// LastKey implements source.Topic. Its first call must not be concurrent with other calls.
func (t *requestTopic) LastKey(ctx context.Context, p int, prefix string) (string, error) {
	part, err := t.partition(p)
	if err != nil {
		return "", err
	}
	if !t.indexed {
		if err := t.indexReads.do(ctx, t.updateRequestKeyIndexes); err != nil {
			return "", err
		}
		t.indexed = true
	}
	k := part.indexedRequestKey(prefix)
	if k.number < 0 {
		return "", nil
	}
	return source.FormatAppendKey(prefix, k.number), nil
}

// updateRequestKeyIndexes brings the index of each partition up to date.
func (t *topic) updateRequestKeyIndexes(ctx context.Context) error {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(maxParallelRequests)
	for _, p := range t.partitions() {
		g.Go(func() error { return p.updateRequestKeyIndex(gctx) })
	}
	return g.Wait()
}

// Append implements source.Topic.
func (t *requestTopic) Append(ctx context.Context, p int, rs arrow.RecordBatch, key string) (tidemill.Range, error) {
	return t.AppendWrite(ctx, p, rs, key, source.Write{})
}

// AppendWrite implements source.WriteHeaderAppender.
func (t *requestTopic) AppendWrite(ctx context.Context, p int, rs arrow.RecordBatch, key string, w source.Write) (tidemill.Range, error) {
	res := t.append(ctx, p, rs, key, w)
	if res.repeated && res.err == nil {
		res.err = fmt.Errorf("topic %q partition %d has key %q: %w", t.name, p, key, tidemill.ErrExists)
	}
	return res.rows, res.err
}
