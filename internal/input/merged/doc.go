// Package merged reads a topic of many partitions as one log in time order.
//
// A [Sequencer] reads all partitions and decides the order, using the merge rule that package order defines. A
// [SpanFetcher] returns rows in an order that a Sequencer has decided. The leading trainer runs a job's Sequencer, and each
// of the job's workers runs a SpanFetcher. A [Reader] combines the two for callers that need the rows in order but take no
// part in training.
package merged
