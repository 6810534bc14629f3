package source

import (
	"context"
	"time"
)

// OperationColumn names the metadata column that says which kind of change a row records. A Kafka topic can have this column if its
// tombstones are read as rows. The value is:
//   - Debezium's operation code, such as "c", "u" or "d", for a Debezium change record;
//   - "d" for a tombstone;
//   - "" for any other record.
//
// The column also affects Debezium deletes. If it is present, their key columns are filled from the Kafka record's key, as for a
// tombstone.
const OperationColumn = "_operation"

// UnappliedDelete labels the count of deletes that are skipped because they name no key. The truncation of a table is such a delete.
const UnappliedDelete = "unapplied"

// A CompactedTopic is a Topic that may remove tombstones from the middle of its log.
type CompactedTopic interface {
	// TombstoneRetention returns how long a tombstone is kept at least. ok is false if the topic is not compacted.
	TombstoneRetention(ctx context.Context) (d time.Duration, ok bool, err error)
}
