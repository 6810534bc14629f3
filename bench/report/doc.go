// Package report holds benchmark results and formats them: as Go benchmark lines for benchstat, as JSON, or as a
// self-contained HTML page with plots.
//
// A [Report] holds the results of one run of one benchmark. It has a [Result] for each measurement, so repeated
// measurements share a name, and [Plot]s of the results.
//
// Invariant: a figure that was not measured is absent. No placeholder value stands for a failed measurement.
package report
