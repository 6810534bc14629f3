// Package merged reads a topic of many partitions as one log in time order.
//
// A [Sequencer] reads all partitions and decides the order, by the rule of package order. A [Fetcher] returns the rows of an order
// that was decided elsewhere. The leading trainer runs a job's Sequencer, and each of the job's workers a Fetcher.
// A [Reader] joins the two for callers that need the rows in order and take no part in training.
package merged
