// Package pipe runs jobs without a model: each reads a topic, applies a SELECT, and appends the result to another
// topic.
//
// Invariant: each row reaches the target exactly once, and rows with the same source and target partition keep their
// order. This holds through any crash and however many processes run a pipe at once; it does not depend on a lease. The
// key of each append records how far the source was read and which key it follows, so the target topic itself is the
// checkpoint. Package core has the protocol.
//
// Windows and dedup see the rows of all partitions in one order, that of a job's merged log. All processes follow the same order,
// because it is stored before the rows are written.
//
// A lease per pipe only avoids duplicate work. Its holder runs one lane per source partition:
//
//	pipe_manager.go         the pipes that run in this process, and commands to them
//	submit.go               checks a statement against its topics and creates a Record
//	pipe_record.go          the cluster's record of a pipe
//	pipe_runner.go          runs one pipe
//	watch_statuses.go       follows the status of all pipes
//	kafka_outages.go        reports outages of Kafka, and waits for the pipes that they hold up
//	retain_rows.go          its checkpoints, and the rows that the stream keeps for it
//	lane.go                 one partition: read, transform, append
//	compiled_query.go       the transformation of rows
//	windowed_topic.go       merges the partitions for windows and dedup, and passes the rows on to the lanes
//	windowed_reader.go      a lane's reader of these rows
//	agreed_order.go         stores the merged order of the rows that are being written
//	window_set.go           the state of all windows, and how a new process rebuilds it
//	windowed_aggregates.go  the state of one plan
//	champion_cache.go       predictions by the serving version
//	counted_scores.go       scores of a model with incidents, by repeating its training
//	learned_rows.go         which rows such a model counts too
//	dead_letters.go         stores the records that cannot be read
//	dedup.go                drops rows whose id has come before
//	label_join.go           delayed labels from another topic
//	needed_labels.go        the labels that the waiting rows still need
//	label_wait_estimate.go  the disk space used while waiting for labels
//	check_joins.go          checks the joins with tables at submit
//	joined_tables.go        the source with the columns of its tables
//	waiting_events.go       how much history the tables must keep
//	tombstones.go           prepares the copy of a table in Kafka
//	key_columns.go          finds the columns that repeat the key of its records
//	table_changes.go        the deletes of such a copy
//	copied_keys.go          the keys that its WHERE has let through
//	missed_tombstones.go    notices tombstones that may have expired unread
//
// A pipe for series.missing has no statement and no lanes: see submit_zero_rows.go and zero_rows.go.
package pipe
