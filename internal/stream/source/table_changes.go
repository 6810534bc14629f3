package source

import (
	"context"
	"time"
)

// OperationColumn is a metadata column of a Kafka topic whose tombstones are rows. It holds Debezium's operation, "d" for a tombstone,
// and "" for a plain record. If the topic has this column, a delete also gets the columns that a tombstone of its key would have.
const OperationColumn = "_operation"

// UnappliedDelete is the cause under which a delete is counted as left out because it names no key. The truncation of a table is an example.
const UnappliedDelete = "unapplied"

// A CompactedTopic is a Topic that may remove tombstones from the middle of its log.
type CompactedTopic interface {
	// TombstoneRetention returns how long a tombstone is kept at least. ok is false if the topic is not compacted.
	TombstoneRetention(ctx context.Context) (d time.Duration, ok bool, err error)
}
