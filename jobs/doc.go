// Package jobs defines what a client and a cluster say to each other about a job: a [Submission] and a [Status], with their parts.
//
// Package jobs/api sends them, and trainer/control answers. This package does no I/O.
package jobs
