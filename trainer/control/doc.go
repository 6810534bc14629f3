// Package control carries out users' commands and queries on jobs: submit, watch, pause, finish, delete.
//
// A Service runs next to the trainer of its process. While that trainer leads, the Service calls it through the Leader
// interface; all other answers come from the records and the store. This package does not take part in the training
// protocol (package trainer/core).
//
// Every node serves the commands over gRPC (grpc.go), and forwards them to the leader. The protobuf messages mirror the Go
// types of the responses, and their fields have the JSON names of those types (internal/net/protomap).
//
// The files:
//
//	parse_submission.go   the job file as submitted; submit.go lists the steps that turn it into the job's record
//	submit_warm_start.go  warm start; submit_windowed.go carries over windowed aggregates, evaluation_cuts.go sets the cuts at which versions are judged
//	pause_resume_end.go   pause, resume, finish, cancel; savepoint.go, delete_job_or_model.go, deadletter_replay.go
//	status.go             a job's status; list_job_events.go has its history, watch_job_status.go streams changes
//	pipe.go               the same for jobs without a model
package control
