// Package trainer coordinates jobs: it assigns shards and partitions to nodes, groups batches into
// rounds, and decides when a cut is taken.
//
// Trainers elect one leader by lease, and the leader runs every job. For each job a Core (package
// core) makes the decisions, a run (run.go) carries out their effects, and an offerer (version.go)
// turns committed snapshots into versions. Package judge decides which version serves. A standby
// takes over from the records and the object store alone.
//
// Package jobs handles users' commands and queries; orders.go has the methods that it calls on a
// Trainer.
//
// The files:
//
//	trainer.go       leader election; members.go tracks live members, leadership.go takes over jobs, unfinished_work.go handles ended jobs with work left
//	run.go           runs one job; step.go carries out its core's effects, owners.go lists the members that may own its parts
//	generation.go    reasons for restarting from a cut; evaluation_cuts.go takes cuts in addition to those of the spec
//	retention.go     the job's input logs; polling.go polls them, data_notices.go reports anomalies in their rows, lag.go measures lag
//	commit.go        snapshots; damaged_snapshot.go handles damaged ones, garbage.go deletes old ones
//	version.go       versions made from snapshots; delta.go has the changes between versions
//	capabilities.go  the members that can compute a job; handover.go moves shards, shardload.go measures their load, missing_members.go tracks connectivity
//	deadletter.go    dead letters
package trainer
