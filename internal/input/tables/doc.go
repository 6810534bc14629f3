// Package tables keeps the tables of package lookup up to date with their topics. Pipes, serving replicas and the commands that read
// files all use it, so they give an event the same columns.
//
// A table is first loaded from its checkpoint in the object store, provided that the checkpoint matches the topic. The later rows are then
// read from the topic. If a topic is used only for aggregates, retention may delete the rows that the checkpoint covers. [Follower.Lost]
// reports rows that are neither in the checkpoint nor in the topic.
//
//	follower.go      reads one topic into a table
//	checkpoint.go    stores and loads checkpoints
//	missing_rows.go  finds out whether a table lacks rows
//	set.go           the tables of a list of look-ups
//	cache.go         shares tables within a process
//	joined_topic.go  a topic whose rows have the looked-up columns
//	keeper.go        keeps the rows of the tables that served models join, and writes their checkpoints
package tables
