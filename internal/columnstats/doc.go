// Package columnstats keeps statistics on the columns that a job reads and reports anomalies in the
// newest rows: a column that has disappeared or was renamed, implausible event times, or events
// that were sent twice.
package columnstats
