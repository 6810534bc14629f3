package snapshot

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
)

// TableCheckpointPrefix returns the prefix of the blob names for checkpoints of joined tables. owner identifies the reader that the
// checkpoints belong to, such as a pipe. It is "" for the checkpoints that the serving replicas share. A checkpoint's full name is the
// prefix followed by the [TableID].
func TableCheckpointPrefix(owner string) string { return "tables/" + cmp.Or(owner, "replicas") + "/" }

// WindowsOwner, followed by a pipe's name, is the owner of the checkpoints of that pipe's windows.
const WindowsOwner = "windows-"

// WindowCheckpointsPrefix begins the names of all checkpoints of windows.
const WindowCheckpointsPrefix = "tables/" + WindowsOwner

// TableID returns the id under which the checkpoints of a joined table are stored. definition is the table's definition as JSON, with the
// list of columns left out.
func TableID(definition []byte) string {
	sum := sha256.Sum256(definition)
	return hex.EncodeToString(sum[:8])
}
