// Package remoteblob gives access to an object store over gRPC. The node that hosts the store serves it with NewServer.
// Other nodes call Open and get a *blob.Bucket that behaves like a local one.
//
// A write is one stream that ends with the size and XXH3 checksum of its data. The server publishes the blob only if
// both match, so a broken connection leaves nothing visible, and create-only writes stay atomic. If the connection
// breaks after the last byte, the client gets tidemill.ErrUnavailable and must read the blob to learn whether the write
// succeeded.
//
// Every call has a time limit. A call that does not write is repeated if the store is unavailable; a failed write is repeated
// by its caller, which has the bytes.
//
// The package supports reading (including ranges), writing, listing and deleting. It rejects other features of
// blob.Bucket, such as metadata and signed URLs.
package remoteblob
