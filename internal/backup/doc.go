// Package backup copies the stream, records and store of a running cluster to a bucket, and
// restores such a copy into a data directory.
//
// A backup consists of one or more cuts. Each cut can be restored by itself, and shares unchanged
// data with earlier cuts. The format is in docs/format/backup.md.
//
// Invariant: data that is copied later is at least as recent as data copied earlier. The order is
// records, versions, the versions' snapshots, then rows. So the backup has every row that a
// snapshot has yet to train on, and a restored job trains on it.
package backup
