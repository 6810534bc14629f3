// Package storefile reads and writes the files in which the embedded NATS server stores a stream.
//
// A stream's folder holds its configuration and numbered blocks of messages:
//
//	NAME/meta.inf, NAME/meta.sum   the configuration and its checksum
//	NAME/msgs/N.blk                a block: messages in the order of their sequences
//	NAME/msgs/*.db                 indexes, which the server rebuilds from the blocks
//
// The format is private to the server. The tests compare this package with the server that go.mod names.
package storefile
