// Package columnstats keeps statistics on the columns that a job reads and reports anomalies in the
// newest rows: a column that has disappeared or was renamed, or implausible event times. It is
// pure; the trainer reads the rows.
package columnstats
