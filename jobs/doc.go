// Package jobs implements users' commands and queries on jobs: submit, watch, pause, finish, delete.
//
// A Service runs next to the trainer of its process. While that trainer leads, the Service calls it through the Leader
// interface; all other answers come from the records and the store. A new command is added here and in package api,
// which exposes it over gRPC. This package does not take part in the training protocol (package trainer/core).
//
// The files:
//
//	parse_submission.go   the job file as submitted; submit.go turns it into the job's record
//	infer_features.go     infers the columns and label that the file leaves open (infer_label.go, infer_windowed_counts.go, score_column_model_files.go, graph_file.go)
//	submit_warm_start.go  warm start; submit_windowed.go carries over windowed aggregates, evaluation_cuts.go sets the cuts at which versions are judged
//	pause_resume_end.go   pause, resume, finish, cancel; savepoint.go, delete_job_or_model.go, deadletter_replay.go
//	status.go             a job's status; list_job_events.go has its history, watch_job_status.go streams changes
//	pipe.go               the same for jobs without a model
package jobs
