package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// This file makes a restore atomic. The stream, the store and the data directory each have a record with the cluster's
// name, which a node reads when it starts. A restore first writes a marker into these records, and replaces it with the
// name as its last step.

// The record key and the store file that hold the cluster's name.
const (
	ClusterKey  = "cluster"
	ClusterFile = "cluster.json"
)

type restoreMarker struct {
	Restoring bool `json:"restoring"`
}

// RestoreMarker returns the record that replaces the cluster's name until a restore is complete. It contains no name, so
// earlier releases reject it too.
func RestoreMarker() ([]byte, error) { return snapshot.EncodeChecksummed(restoreMarker{true}) }

// IsRestoreMarker reports whether a record is a RestoreMarker.
func IsRestoreMarker(record []byte) bool {
	var m restoreMarker
	return snapshot.DecodeChecksummed(record, &m) == nil && m.Restoring
}

// checkStoreRestorable returns an error unless the store is empty or was left by an incomplete restore.
func checkStoreRestorable(ctx context.Context, b *blob.Bucket) error {
	notEmpty := tidemill.Invalid("the store is not empty", "restore into an empty store, such as another prefix of the bucket")
	err := snapshot.List(ctx, b, "", func(name string) error {
		if strings.HasPrefix(name, snapshot.ProbePrefix) {
			return nil
		}
		return notEmpty
	})
	if !errors.Is(err, notEmpty) {
		return err
	}
	record, err := download.All(ctx, b, ClusterFile)
	if err != nil && gcerrors.Code(err) != gcerrors.NotFound {
		return snapshot.WrapStoreError("read", ClusterFile, err)
	}
	if IsRestoreMarker(record) {
		return nil
	}
	return notEmpty
}

// clearStore writes the marker to a store that checkStoreRestorable has accepted, and deletes everything else in it.
func clearStore(ctx context.Context, b *blob.Bucket, mark []byte) error {
	if err := b.WriteAll(ctx, ClusterFile, mark, &blob.WriterOptions{ContentType: "application/json"}); err != nil {
		return snapshot.WrapStoreError("write", ClusterFile, err)
	}
	return snapshot.List(ctx, b, "", func(name string) error {
		if name == ClusterFile {
			return nil
		}
		return deleteBlobIfExists(ctx, b, name)
	})
}

// checkServerRestorable returns an error if a NATS server holds a cluster's data, unless an incomplete restore left it. Empty buckets are
// accepted: a node creates them before it refuses an empty server.
func checkServerRestorable(ctx context.Context, js jetstream.JetStream, recordsBucket string) error {
	records, _, err := readKVBucket(ctx, js, recordsBucket)
	if err != nil || IsRestoreMarker(records[ClusterKey]) {
		return err
	}
	topics, _, err := readKVBucket(ctx, js, natsource.TopicsBucket)
	if err != nil {
		return err
	}
	partitions, err := partitionStreams(ctx, js)
	if err != nil {
		return err
	}
	delete(topics, natsource.RefusalsKey) // a refused append leaves no data
	used := len(topics)+len(partitions) > 0
	for key := range records {
		used = used || !isBucketMetadataKey(key)
	}
	if used {
		return tidemill.Invalid("the NATS server already holds a Tidemill cluster", "restore into an empty server or account")
	}
	return nil
}

// isBucketMetadataKey reports whether a key in the records bucket is the bucket's own metadata rather than a record of the
// cluster.
func isBucketMetadataKey(key string) bool { return strings.HasPrefix(key, "_") }

// deleteServerTopics deletes the topics from a server that checkServerRestorable has accepted.
func deleteServerTopics(ctx context.Context, js jetstream.JetStream) error {
	partitions, err := partitionStreams(ctx, js)
	if err != nil {
		return err
	}
	for name := range partitions {
		if err := js.DeleteStream(ctx, name); err != nil {
			return fmt.Errorf("delete %s of the earlier attempt: %w", name, err)
		}
	}
	if err := js.DeleteKeyValue(ctx, natsource.TopicsBucket); err != nil && !errors.Is(err, jetstream.ErrBucketNotFound) {
		return fmt.Errorf("delete the topics of the earlier attempt: %w", err)
	}
	return nil
}
