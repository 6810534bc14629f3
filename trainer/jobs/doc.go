// Package jobs is the former name of the API for jobs.
//
// Deprecated: Use package jobs/api.
package jobs
