// Package progress accumulates progressive validation: the quality of predictions that were made before their label was
// used for training (Blum, Kalai, Langford, COLT 1999: "Beating the hold-out").
//
// A worker records one Outcome per example and sends the outcomes with its push. The job's home shard adds them to a
// State exactly once, in partition order. Reports are computed from that State.
//
// The State keeps its sums in windows of example offsets, so that a report can leave out the beginning. Windows merge
// pairwise when there are too many, so memory is bounded.
package progress
