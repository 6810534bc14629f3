// Package fileblob implements an object store in a directory. It is a driver for gocloud.dev/blob whose writes survive
// a power failure.
//
// Each blob is a file with the blob's name. A write fills a temporary file, syncs it, gives it its final name, and
// syncs the directory. Only then does the write return and the blob become visible to readers that use this package. So
// a record that a reader has seen is never lost, and a reader never sees a partial blob. A create-only write
// (blob.WriterOptions.IfNotExist) uses link(2), which fails if the name exists, so exactly one of any number of
// goroutines and processes succeeds.
//
// Names are relative, are separated by '/', and cannot leave the directory. Empty segments, "." and "..", control
// characters, '\' and ':' are rejected. Three top-level names are reserved:
//
//	FORMAT   the directory's format number; a format newer than the program's is rejected
//	LOCK     locked by the one process that may write (see LockDir)
//	.tmp/    files being written; emptied when the directory is opened
//
// Only the size and modification time of a blob are stored. Metadata and similar attributes are rejected rather than
// dropped, and the content type is always application/octet-stream.
package fileblob
