// Package tidemill defines the types that all parts of Tidemill share: offsets and cuts, the job
// spec, parameter layouts, versions and decisions, and the kinds of error. It starts no goroutine
// and does no I/O.
//
// Tidemill trains models on event streams and serves the versions that pass a quality gate. An
// example travels
//
//	source → worker → ps → trainer → judge (gate) → serving → client
//
// and imports point the same way. stream.go defines positions in a stream, spec.go and the files
// spec_*.go a job, param.go parameters, version.go versions, and errors.go the kinds of error and
// how a caller handles each.
//
// # The public API
//
// Only the Go names that the manual shows are public API (docs/guide/export.md): the kinds of error and [JobOver] here, package
// serving/modelfile, and the client in jobs and jobs/api. All other names may change in any release, also those of the folders ps, worker,
// trainer, serving and bench. They lie outside internal so that the top level shows the design.
package tidemill
