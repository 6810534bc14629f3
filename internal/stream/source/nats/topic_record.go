package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
)

// # The history of schemas
//
// A message names its schema by a fingerprint, so a topic's record must describe every schema that the topic has had. Events with optional
// properties add their columns one by one. Whole schemas would then outgrow a message of 1 MiB at about 150 columns.
//
//   - A process decodes the current schema when it changes, and an earlier one when it reads such rows.
//   - A record of over 8 KiB is transferred again only if it has changed, or after 10 s.
//   - Once the earlier schemas take 32 KiB, the next change folds them into their differences. An added column then takes 11 bytes of
//     history.
//
// Earlier releases cannot read a folded record, so a node folds only when all nodes can (node/upgrade_gate.go). Commands, Python and the
// Kafka driver do not know the nodes' releases. They fold when the earlier schemas take half of a message.
//
// Limits. Adding a column takes time in proportion to the topic's number of columns.

// topicRecord is a topic's entry in the bucket. It is only changed by compare-and-set.
type topicRecord struct {
	Identity   string              `json:"identity"`
	Partitions int                 `json:"partitions"`
	Former     []int               `json:"former,omitempty"` // earlier partition counts of the topic, oldest first
	State      string              `json:"state"`
	Schemas    frame.SchemaHistory `json:"schemas"`
	// Floor is the lowest offset in each partition that may still be stored. It is raised before rows are purged, so
	// that a holder that registers concurrently detects the purge.
	Floor tidemill.Cut `json:"floor,omitempty"`
}

// States of a topic. Any process that finds a topic in the middle of creation, growth or deletion completes that
// operation.
const (
	stateMaking   = "making"
	stateGrowing  = "growing" // in this state, the last entry of topicRecord.Former is the number of partitions that are already usable
	stateReady    = "ready"
	stateDeleting = "deleting"
)

// A record above largeRecordBytes is transferred again only if it has changed, or was read more than largeRecordLasts ago. The time
// limit covers a bucket that was created again, with lower revisions.
const (
	largeRecordBytes = 8 << 10
	largeRecordLasts = 10 * time.Second
)

// largeRecord is a record as it was last transferred.
type largeRecord struct {
	topicRecord
	revision uint64
	link     uint64 // number of the connection on which it was read
	at       time.Time
}

// clone returns a copy of r that the caller may change.
func (r topicRecord) clone() topicRecord {
	r.Former, r.Floor = slices.Clone(r.Former), slices.Clone(r.Floor)
	return r
}

// loadTopicRecord reads a topic's record and its revision. If there is none, the error wraps jetstream.ErrKeyNotFound.
func (s *Stream) loadTopicRecord(ctx context.Context, topic string) (topicRecord, uint64, error) {
	if _, err := s.ensureBucket(ctx); err != nil {
		return topicRecord{}, 0, err
	}
	s.mu.Lock()
	known := s.records[topic]
	s.mu.Unlock()
	if s.isUnchanged(ctx, topic, known) {
		return known.clone(), known.revision, nil
	}
	link := s.connectionGeneration()
	b, rev, err := s.bucketValue(ctx, topicRecordKey(topic))
	if err != nil {
		return topicRecord{}, 0, wrapError(err, "read the record of topic %q", topic)
	}
	var r topicRecord
	if err := json.Unmarshal(b, &r); err != nil || r.Partitions < 1 || r.Identity == "" {
		return topicRecord{}, 0, fmt.Errorf("the record of topic %q cannot be read: %w", topic, tidemill.ErrCorrupt)
	}
	s.rememberIfLarge(topic, largeRecord{r, rev, link, time.Now()}, len(b))
	return r, rev, nil
}

// rememberIfLarge keeps a record that takes the given number of bytes, if it is large.
func (s *Stream) rememberIfLarge(topic string, r largeRecord, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if bytes <= largeRecordBytes {
		delete(s.records, topic)
		return
	}
	r.topicRecord = r.clone()
	s.records[topic] = r
}

// isUnchanged reports whether the bucket is known to have no later revision of a topic's record.
func (s *Stream) isUnchanged(ctx context.Context, topic string, known largeRecord) bool {
	if time.Since(known.at) > largeRecordLasts {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
	defer cancel()
	_, err := s.readMessageFromLeader(ctx, bucketStream, getMessageRequest{Seq: known.revision + 1, NextFor: bucketSubjects + topicRecordKey(topic)})
	return errors.Is(err, jetstream.ErrMsgNotFound) && known.link == s.connectionGeneration()
}

// storeTopicRecord replaces a topic's record if it still has revision rev. A rev of 0 creates the record. If another writer was
// first, the error is tidemill.ErrConflict.
func (s *Stream) storeTopicRecord(ctx context.Context, topic string, r topicRecord, rev uint64) (uint64, error) {
	kv, err := s.ensureBucket(ctx)
	if err != nil {
		return 0, err
	}
	b, err := json.Marshal(r)
	if err != nil {
		return 0, fmt.Errorf("encode the record of topic %q: %w", topic, err)
	}
	var next uint64
	link := s.connectionGeneration()
	// If a write succeeds but its reply is lost, the retry fails with a conflict. The caller then reloads the record.
	err = s.retryBriefly(ctx, func(ctx context.Context) error {
		if rev == 0 {
			next, err = kv.Create(ctx, topicRecordKey(topic), b)
		} else {
			next, err = kv.Update(ctx, topicRecordKey(topic), b, rev)
		}
		return err
	})
	switch {
	case err == nil:
		s.rememberIfLarge(topic, largeRecord{r, next, link, time.Now()}, len(b))
		return next, nil
	case errors.Is(err, jetstream.ErrKeyExists), errors.Is(err, jetstream.ErrKeyRevisionMismatch), isConflict(err):
		return 0, fmt.Errorf("write the record of topic %q: %w", topic, tidemill.ErrConflict)
	}
	return 0, wrapError(err, "write the record of topic %q", topic)
}
