// Package backup copies the stream, records and store of a running cluster to a bucket, and
// restores such a copy into a data directory or an external NATS cluster. It also lists, verifies
// and prunes backups.
//
// A bucket holds one or more backups, which the code calls cuts. Each can be restored by itself, and shares unchanged
// data with earlier ones. The format is in manifest.go.
//
// Invariant: data that is copied later is at least as recent as data copied earlier. The order is the checkpoints of pipes' windows,
// records, versions, the versions' snapshots, then rows. So the backup has every row that a
// snapshot has yet to train on, and a restored job trains on it. Retention is suspended while
// rows are copied (retention_hold.go), and both directions check the result (check_resume_rows.go). Nodes refuse the
// target of a restore until it is complete (restore_marker.go).
package backup
