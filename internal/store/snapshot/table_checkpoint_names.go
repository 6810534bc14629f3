package snapshot

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
)

// TableCheckpointPrefix returns the beginning of the names of an owner's checkpoints of joined tables. The owner "" stands for the
// replicas. The table's TableID completes a name.
func TableCheckpointPrefix(owner string) string { return "tables/" + cmp.Or(owner, "replicas") + "/" }

// TableID returns the id of a joined table, given its definition as JSON and without its columns.
func TableID(definition []byte) string {
	sum := sha256.Sum256(definition)
	return hex.EncodeToString(sum[:8])
}
