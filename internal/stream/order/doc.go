// Package order merges the partitions of a topic into one log, and divides that log among a job's lanes. A lane is the
// unit of training work that a worker owns.
//
// The position of an offset in the merged log is its rank. Every offset has a rank, even one that holds no row. So the
// first n ranks are always the offsets below some cut of the topic, that is, a prefix of each partition.
//
//   - [Merge] decides the order from the rows' times and stamps.
//   - [Picks] records the order, and a [Span] is a part of it that can be read without any other.
//   - [Next] cuts the log into rounds, and each round into the batches of its lanes.
//   - [PartitionLaneMap] maps a job's partitions to the parts of the training protocol.
//
// The package does no I/O and reads no clock. Package merged connects it to a topic.
// merge.go and round_sizes.go have the reasons, and internal/store/snapshot/row_order.go the stored form.
package order
