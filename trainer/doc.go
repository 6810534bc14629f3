// Package trainer coordinates jobs: it assigns shards and partitions to nodes, groups batches into
// rounds, and decides when a cut is taken.
//
// Trainers elect one leader by lease, and the leader runs every job. For each job a Core (package
// core) makes the decisions, a jobRunner (job_runner.go) carries out their effects, and a versionMaker (version_maker.go)
// turns committed snapshots into versions. Package judge decides which version serves. A standby
// takes over from the records and the object store alone.
//
// Package jobs handles users' commands and queries; job_commands.go has the methods that it calls on a
// Trainer.
//
// The files:
//
//	trainer.go                       leader election; members.go tracks live members, leadership.go takes over jobs, ended_job_unfinished_work.go handles ended jobs with work left
//	job_runner.go                    runs one job; core_effects.go carries out its core's effects, eligible_owners.go lists the members that may own its parts
//	log_job_record_changes.go        reasons for restarting from a cut; evaluation_cuts.go takes cuts in addition to those of the spec
//	topic_retention.go               the job's input logs; topic_polling.go polls them, data_notices.go reports anomalies in their rows, lag.go measures lag
//	commit_snapshot.go               snapshots; damaged_snapshot.go handles damaged ones, garbage_collector.go deletes old ones
//	version_maker.go                 versions made from snapshots; delta.go has the changes between versions
//	required_member_capabilities.go  the members that can compute a job; handover.go moves shards, monitor_shard_load.go measures their load, missing_members.go tracks connectivity
//	deadletter.go                    dead letters
package trainer
