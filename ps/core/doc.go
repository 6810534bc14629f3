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
