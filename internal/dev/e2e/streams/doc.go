// Package streams holds the end-to-end tests of a job's input. It has no non-test code.
//
//	bad_test.go        unusable rows are skipped, listed and counted
//	dead_test.go       dead letters are written once, and can be replayed
//	eventtime_test.go  watermarks, duplicates and old events
//	notice_test.go     a job reports changes in its columns
//	kafka_test.go      Kafka gives the same result as the embedded stream
//	streams_test.go    external servers fail, are purged, or are old
//	disk_test.go       a node stays within its disk limit
package streams
