// Package link is the gRPC transport between workers and their trainer. Each worker has one stream
// per job, which carries reports to the trainer and grants back. Package internal/store/wire defines the
// messages; its Coordinator has the same methods in process.
package link
