package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// topicRecord is a topic's entry in the bucket. It is only changed by compare-and-set.
type topicRecord struct {
	Identity   string          `json:"identity"`
	Partitions int             `json:"partitions"`
	Former     []int           `json:"former,omitempty"` // earlier partition counts of the topic, oldest first
	State      string          `json:"state"`
	Schemas    []schemaVersion `json:"schemas"` // all schema versions, oldest first; the last one is current
	// Floor is the lowest offset in each partition that may still be stored. It is raised before rows are purged, so
	// that a holder that registers concurrently detects the purge.
	Floor tidemill.Cut `json:"floor,omitempty"`
}

type schemaVersion struct {
	Fingerprint string `json:"fingerprint"` // the schema's rows.SchemaFingerprint, in hexadecimal
	Schema      []byte `json:"schema"`      // an Arrow IPC schema message
}

// States of a topic. Any process that finds a topic in the middle of creation, growth or deletion completes that
// operation.
const (
	stateMaking   = "making"
	stateGrowing  = "growing" // in this state, the last entry of topicRecord.Former is the number of partitions that are already usable
	stateReady    = "ready"
	stateDeleting = "deleting"
)

// compactMarker takes the place of a fingerprint in the first entry of a compact topic's schemas. Earlier releases would take
// compact messages for foreign ones, skip their rows and reuse their offsets. The entry makes them refuse the topic
// instead, with this text in their error.
const compactMarker = "(the topic is intact, but has messages of format 2, which need a newer release)"

func (r topicRecord) isCompact() bool {
	return len(r.Schemas) > 0 && r.Schemas[0].Fingerprint == compactMarker
}

func (r *topicRecord) makeCompact() {
	r.Schemas = slices.Insert(r.Schemas, 0, schemaVersion{Fingerprint: compactMarker, Schema: r.Schemas[0].Schema})
}

func newSchemaVersion(s *arrow.Schema) (schemaVersion, error) {
	b, err := rows.EncodeSchema(s)
	return schemaVersion{Fingerprint: fmt.Sprintf("%016x", rows.SchemaFingerprint(s)), Schema: b}, err
}

// schemas decodes all schema versions. It returns them by fingerprint, and also returns the current one.
func (r topicRecord) schemas() (byPrint map[uint64]*arrow.Schema, current *arrow.Schema, err error) {
	byPrint = make(map[uint64]*arrow.Schema, len(r.Schemas))
	for _, e := range r.Schemas {
		if e.Fingerprint == compactMarker {
			continue
		}
		s, err := rows.DecodeSchema(e.Schema)
		if err != nil {
			return nil, nil, err
		}
		fp, err := strconv.ParseUint(e.Fingerprint, 16, 64)
		if err != nil || fp != rows.SchemaFingerprint(s) {
			return nil, nil, fmt.Errorf("schema %q does not match its fingerprint: %w", e.Fingerprint, tidemill.ErrCorrupt)
		}
		byPrint[fp], current = s, s
	}
	if current == nil {
		return nil, nil, fmt.Errorf("the topic's record has no schema: %w", tidemill.ErrCorrupt)
	}
	return byPrint, current, nil
}

// loadTopicRecord reads a topic's record and its revision. If there is none, the error wraps jetstream.ErrKeyNotFound.
func (s *Stream) loadTopicRecord(ctx context.Context, topic string) (topicRecord, uint64, error) {
	if _, err := s.ensureBucket(ctx); err != nil {
		return topicRecord{}, 0, err
	}
	b, rev, err := s.bucketValue(ctx, topicRecordKey(topic))
	if err != nil {
		return topicRecord{}, 0, wrapError(err, "read the record of topic %q", topic)
	}
	var r topicRecord
	if err := json.Unmarshal(b, &r); err != nil || r.Partitions < 1 || r.Identity == "" {
		return topicRecord{}, 0, fmt.Errorf("the record of topic %q cannot be read: %w", topic, tidemill.ErrCorrupt)
	}
	return r, rev, nil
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
		return next, nil
	case errors.Is(err, jetstream.ErrKeyExists), errors.Is(err, jetstream.ErrKeyRevisionMismatch), isConflict(err):
		return 0, fmt.Errorf("write the record of topic %q: %w", topic, tidemill.ErrConflict)
	}
	return 0, wrapError(err, "write the record of topic %q", topic)
}
