package snapshot

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
)

// TableCheckpointPrefix returns the prefix of the blob names under which owner stores checkpoints of joined tables. The
// owner "" stands for the serving replicas. The full name is the prefix followed by the TableID.
func TableCheckpointPrefix(owner string) string { return "tables/" + cmp.Or(owner, "replicas") + "/" }

// TableID returns the id under which the checkpoints of a joined table are stored. definition is the table's definition as JSON, with the
// list of columns left out.
func TableID(definition []byte) string {
	sum := sha256.Sum256(definition)
	return hex.EncodeToString(sum[:8])
}
