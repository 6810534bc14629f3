// Package core is the leading trainer's protocol for one job: the ownership of shards and
// partitions, the batches of each round, when a cut is taken, and when the job restarts from one.
//
// A Core is a step function, (state, event) → (state, effects), without I/O, clock or goroutine.
// Its caller turns inputs into events, calls Step and carries out the effects in order. Package
// trainer does so with real services, and the simulator (internal/dev/sim) with simulated services and
// faults. A Core's fields are private, so production runs the same state transitions as the tests.
//
//	core.go             the state and the step function; events.go and effects.go have its inputs and outputs
//	assignment.go       gives shards and work units to live members, and writes the job's record
//	work_units.go       the progress of each lane and partition, from workers' reports
//	rewind.go           restarts from the last committed snapshot
//	rounds.go           groups workers' offers into runs of rounds; cuts and their barriers
//	planned_changes.go  changes to shards and partitions during training
//	numeric_profile.go  the members whose numeric profile matches the job's
//	placement.go        placement of shards and partitions; choose_shard_moves.go moves shards off busy servers
//	bad_row_budget.go   the limit on bad rows
package core

// # Quiet points
//
// A planned change should cost milliseconds and no rewind, whatever the size of the job. The trainer stops granting and waits until every
// server has applied all granted batches. At this quiet point all ledgers are equal, no push is in flight, and no round can be torn. One
// write of the assignment then makes the change, within the same generation: a partition moves or joins, or a shard changes its owner.
//
// Training stops only from the last acknowledgement to the first new grant. A cut and a planned change never run together, because they
// would wait for each other.
