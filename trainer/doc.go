// Package trainer coordinates jobs: it assigns shards and partitions to nodes, groups batches into
// rounds, takes snapshots, and makes versions from them. It holds no parameters and computes no
// gradients.
//
// Trainers elect one leader by lease, and the leader runs every job. Its input is the job's record,
// the live members and the workers' reports. Its output is an assignment in that record, grants to
// workers, and snapshots and versions in the object store. A standby takes over from the records
// and the object store alone. Package jobs passes users' commands to the leader.
//
// Invariant: a committed snapshot holds the effect of exactly the rows before its cut. No row beyond
// the cut is granted until every parameter server has marked its state, and the manifest is created
// only after all parts are written. A manifest is created once, so two leaders cannot commit the
// same snapshot. If a server's state is lost, the job rewinds to the last committed snapshot under
// a higher generation, and requests of earlier generations are refused. The trainer releases a row
// of the stream only after a committed snapshot covers it.
//
// Versions are made only from committed snapshots, so a rewind never undoes one. The trainer does
// not decide which version serves, and does not wait for that decision; package judge makes it.
//
// For each job a Core (package core) makes the decisions. It is a step function without I/O, clock
// or goroutine, which the simulator runs too. A jobRunner carries out its effects, and a
// versionMaker turns snapshots into versions. docs/PROTOCOL.md has the rules.
package trainer
