// Package backupctl connects package backup to a cluster and to a directory or bucket, for the commands backup, backups, restore and recover.
package backupctl
