package source

import (
	"context"
	"time"
)

// OperationColumn names the metadata column that says which change a row records. A Kafka topic has it if its tombstones are read as rows.
// It holds Debezium's operation code, "d" for a tombstone, and "" for a plain record. If the column is present, the key columns of a
// Debezium delete are filled from the Kafka record's key, as they are for a tombstone.
const OperationColumn = "_operation"

// UnappliedDelete is the reason recorded for a delete that is skipped because it names no key, such as the truncation of a table.
const UnappliedDelete = "unapplied"

// A CompactedTopic is a Topic that may remove tombstones from the middle of its log.
type CompactedTopic interface {
	// TombstoneRetention returns how long a tombstone is kept at least. ok is false if the topic is not compacted.
	TombstoneRetention(ctx context.Context) (d time.Duration, ok bool, err error)
}
