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
//	trainer.go      leader election; members.go tracks live members, lead.go takes over jobs, leftover.go handles ended jobs with work left
//	run.go          runs one job; step.go carries out its core's effects, owners.go lists the members that may own its parts
//	generation.go   reasons for restarting from a cut; proofs.go takes cuts in addition to those of the spec
//	topics.go       the job's input logs; polling.go polls them, notice.go reports anomalies in their rows, lag.go measures lag
//	commit.go       snapshots; damage.go handles damaged ones, collect.go deletes old ones
//	version.go      versions made from snapshots; delta.go has the changes between versions
//	engine.go       the members that can compute a job; handover.go moves shards, shardload.go measures their load, reach.go tracks connectivity
//	deadletter.go   dead letters
package trainer
