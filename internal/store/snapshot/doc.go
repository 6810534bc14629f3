// Package snapshot stores a job's state, and the versions made from it, in an object store. The files have open
// formats: Arrow IPC for numbers and JSON for records.
//
// A store is always a *blob.Bucket. OpenBucket opens one from a URL, fileblob implements one in a directory, and
// remoteblob accesses one over gRPC. Each blob is written once, under a name that is never reused. A manifest is
// written after the blobs that it refers to:
//
//	jobs/JOB/snapshot/000000012/g3-e41-a7-node1-table-00-wide-s00000.arrow   rows that changed
//	jobs/JOB/snapshot/000000012/g3-e41-a7-node1-dense.arrow   blocks of dense tensors
//	jobs/JOB/snapshot/000000012/g3-e41-a7-node1-aux.arrow     all other state, by name
//	jobs/JOB/snapshot/000000012/manifest.json                 the commit
//	models/MODEL/version/000000007/…, manifest.json last      the files that serving loads
//
// Each parameter server calls WritePart for its shards and sends the Part to the trainer. The trainer collects the
// parts in a Manifest and appends it to the job's Chain. That single create-only write is the commit point. A manifest
// also lists the blobs of older snapshots that hold the unchanged rows.
//
// A GarbageCollector deletes old snapshots. It archives any snapshot that a savepoint or a version holds for long, so that the
// chain stays short.
//
// ReadParts reads the state back, and BuildVersion converts it to VersionFiles. WriteVersion and ReadVersion store and load
// versions; package registry records the decisions about them. BuildThinVersion builds a version of a large model from the
// previous version and the changed rows. A Cache loads such versions so that they share memory.
//
// No value is used before its bytes are verified. A manifest contains the size and SHA-256 of every blob and a checksum
// of itself, so a flipped bit anywhere causes an error that wraps tidemill.ErrCorrupt and names the blob. The same
// state always gives the same bytes: rows are sorted by id, names are sorted, and nothing depends on map order or a
// clock.
//
// A Digest compares states rather than bytes. It is a sum over rows and blocks that does not depend on shards, files or
// processes.
//
// The formats are described in docs/format/snapshot.md and docs/format/version.md.
package snapshot

// # A store in a directory
//
// Each blob is a file under the directory, with the blob's name as its path. The top level also has:
//
//	name
//	cluster.json  a record with the name of the cluster: {id}
//	FORMAT        the number of the directory's format, in digits: 1, or 2 once a cluster may store manifests of format 8 in it; a newer
//	              one is refused
//	LOCK          locked with flock by the one process that uses the directory
//	.tmp/         files being written; emptied when the directory is opened
//
// A blob is written to .tmp/ and flushed. It then gets its name by rename(2), or by link(2) for a create-only write, which fails if the
// name exists. Finally the folder is flushed. Only then is the blob visible to the process's readers, and the write reported as done. Names
// have no empty, . or .. segment, and no control character, \ or :.
