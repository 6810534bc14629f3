// Package ps implements the parameter servers, which hold the parameters of jobs during training.
//
// A Server owns the shards that are assigned to its member. A shard holds a part of every sparse
// table and some blocks of the dense tensors. One shard per job, the home shard, also holds the
// learned transforms and progressive metrics. Workers pull the parameters for a batch and push its
// gradient, tagged with the batch's range of offsets. The server applies the gradient with the
// job's optimizer (ps/optim). When the trainer requests a snapshot at a cut, the server marks its
// state copy-on-write on reaching the cut and writes it in the background while training continues.
//
// Invariant: each example's gradient is applied exactly once. A Core (package core) enforces this.
// It is a step function without I/O, clock or goroutine, which the simulator runs too. It tracks
// which workers may push (generations and epochs), which ranges were applied (the ledger), and
// which requests wait (pulls of the next round, pushes of an incomplete round, a snapshot whose cut
// is not reached). At staleness 0 a round is applied in partition order once all its pushes have
// arrived, so the result does not depend on arrival order. The
// gradients of a round are summed and the optimizer takes one step (round_sum.go). A pull inserts
// nothing: an unknown id reads as its initial values, and only a push creates its row.
//
// job_state.go carries out the Core's effects, under one lock per job. table.go and dense_block.go hold the
// parameters; row_store.go stores a table's rows, row_index.go finds them, and row_lookup.go finds many at
// once. server.go follows assignments and restores snapshots. Server implements wire.PS in process.
// Register exposes one over gRPC (grpc.go) and NewClient connects to it (client.go). Workers
// send their pulls and pushes on lasting streams (grpc_exchange.go, grpc_exchange_client.go).
// Package pspb describes the messages.
package ps
