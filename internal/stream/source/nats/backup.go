package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
)

// # The hold of a backup
//
// The key b.ID of the bucket holds {"seconds", "copied"}. For that many seconds after the key was stored, only the streams in copied drop
// rows.

// This file supports backups. It suspends retention while a backup runs, and interprets a copy of the topics bucket.

// backupHold is the entry in the key-value bucket by which a running backup keeps partitions from dropping rows.
type backupHold struct {
	// Seconds is how long the hold lasts, counted from when the server stored the entry.
	Seconds float64 `json:"seconds"`
	// Copied names the partition streams that the backup has copied and no longer holds.
	Copied []string `json:"copied,omitempty"`
}

// SuspendRetention prevents all partitions from dropping rows, except those whose streams are listed as already copied. The hold
// expires after the given duration, unless SuspendRetention is called again with the same id. A drop that has already begun may
// still complete.
func (s *Stream) SuspendRetention(ctx context.Context, id string, lasts time.Duration, copied []string) error {
	kv, err := s.ensureBucket(ctx)
	if err != nil {
		return err
	}
	b, err := json.Marshal(backupHold{lasts.Seconds(), copied})
	if err != nil {
		return fmt.Errorf("encode the hold of a backup: %w", err)
	}
	return wrapError(s.retryBriefly(ctx, func(ctx context.Context) error { _, err := kv.Put(ctx, backupPrefix+id, b); return err }), "hold rows for a backup")
}

// ResumeRetention lets the partitions drop rows again after a call to SuspendRetention with the same id.
func (s *Stream) ResumeRetention(ctx context.Context, id string) error {
	kv, err := s.ensureBucket(ctx)
	if err != nil {
		return err
	}
	return wrapError(s.retryBriefly(ctx, func(ctx context.Context) error { return kv.Delete(ctx, backupPrefix+id) }), "release the rows of a backup")
}

// heldByBackup reports whether a running backup has yet to copy the partition.
func (p *partition) heldByBackup(ctx context.Context) (bool, error) {
	s := p.t.s
	holds, err := s.bucketEntries(ctx, backupPrefix+"*")
	if err != nil {
		return false, err
	}
	for key := range holds {
		var m *jetstream.RawStreamMsg
		err := s.retryBriefly(ctx, func(ctx context.Context) (err error) {
			m, err = s.readMessageFromLeader(ctx, bucketStream, getMessageRequest{LastFor: bucketSubjects + key})
			return err
		})
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			continue
		}
		if err != nil {
			return false, wrapError(err, "read the hold of a backup")
		}
		var h backupHold // a hold that has just been released has no data
		if json.Unmarshal(m.Data, &h) == nil && time.Since(m.Time).Seconds() < h.Seconds && !slices.Contains(h.Copied, streamName(p.t.name, p.p)) {
			return true, nil
		}
	}
	return false, nil
}

// TopicsBucketCopy is a copy of the keys and values in TopicsBucket, the key-value bucket with the topics' metadata.
type TopicsBucketCopy map[string][]byte

// Identity returns the identity of a topic, or "" if there is no such topic.
func (e TopicsBucketCopy) Identity(topic string) string {
	var r topicRecord
	if json.Unmarshal(e[topicRecordKey(topic)], &r) != nil {
		return ""
	}
	return r.Identity
}

// IsTopicStream reports whether a stream is a partition of one of the topics.
func (e TopicsBucketCopy) IsTopicStream(stream *jetstream.StreamConfig) bool {
	identity := e.Identity(stream.Metadata[metaTopic])
	return identity != "" && identity == stream.Metadata[metaIdentity]
}

// HasSegments reports whether the messages of a partition's stream may refer to segments.
func (e TopicsBucketCopy) HasSegments(stream *jetstream.StreamConfig) bool {
	return e[partitionNameOf(stream).ledgerKey()] != nil
}

// RetentionHolderOffsets returns the offsets from which a retention holder needs a topic's rows, or nil if it is not a holder of the
// topic.
func (e TopicsBucketCopy) RetentionHolderOffsets(topic, holder string) tidemill.Cut {
	var cut tidemill.Cut
	if json.Unmarshal(e[retentionHolderKey(topic, e.Identity(topic), holder)], &cut) != nil {
		return nil
	}
	return cut
}

// WithRetentionHoldsOf returns e with the retention holders' positions taken from an earlier copy. A restored job goes back to
// an earlier position, and retention must not drop its rows before it has started. The result omits backup holds, and
// newer holders for which known returns false.
func (e TopicsBucketCopy) WithRetentionHoldsOf(earlier TopicsBucketCopy, known func(holder string) bool) TopicsBucketCopy {
	out := maps.Clone(e)
	maps.DeleteFunc(out, func(key string, _ []byte) bool {
		return strings.HasPrefix(key, backupPrefix) || strings.HasPrefix(key, donePrefix) ||
			strings.HasPrefix(key, holderPrefix) && !known(unescapeDots(key[strings.LastIndexByte(key, '.')+1:]))
	})
	for key, value := range earlier {
		if out != nil && (strings.HasPrefix(key, holderPrefix) || strings.HasPrefix(key, donePrefix)) {
			out[key] = value
		}
	}
	return out
}

// IsPartitionStream reports whether Tidemill created a stream for a partition.
func IsPartitionStream(stream *jetstream.StreamConfig) bool { return stream.Metadata[metaTopic] != "" }

// SegmentFolder returns the prefix of the segments of a partition's stream in the object store.
func SegmentFolder(stream *jetstream.StreamConfig) string { return partitionNameOf(stream).folder() }

func partitionNameOf(stream *jetstream.StreamConfig) partitionName {
	p, _ := strconv.Atoi(stream.Metadata[metaPartition]) // partitionConfig wrote the number
	return partitionName{stream.Metadata[metaTopic], stream.Metadata[metaIdentity], p}
}

// StreamName returns the name of the JetStream stream that holds a partition.
func StreamName(topic string, partition int) string { return streamName(topic, partition) }
