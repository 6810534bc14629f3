// Package core is a parameter server's protocol for one job. It tracks which workers may push,
// which ranges were applied, and which requests wait.
//
// A Core is a step function, (state, event) → (state, effects), without I/O, clock or goroutine.
// Package ps carries out its effects with real services, and the simulator (internal/dev/sim) with
// simulated services and faults. The caller holds the rows and tensors.
//
//	core.go           generations, epochs, the ledger of ranges, rounds, snapshots
//	handover.go       moving a shard from one server to another
//	snapshot_base.go  the snapshot on which the next incremental one may be based
package core

// # One ledger per server
//
// To apply each batch exactly once, a server must know which offset ranges it has applied. A worker sends every push to every parameter
// server of the job, even if a server's part is empty. All shards of one process have therefore seen the same batches, and one ledger per
// job and process covers them.
//
// Rejected:
//
//   - A ledger per shard. With the default of 64 shards, that is 64 times the work and memory for identical content.
//   - Pushing only to the servers that a batch touches. After a takeover, a lost message would look the same as an untouched server.
//   - A sequence number per worker. It means nothing to the worker that takes over.
//
// Limits. Each batch costs a small request to every server, even where nothing changes.
