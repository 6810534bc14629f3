// Package tables keeps the tables of package lookup up to date with their topics. Pipes, serving replicas and the commands that read
// files all use it, so they give an event the same columns.
//
// A table is read from its checkpoint in the object store, if that matches the topic, and then from the topic. A topic that is only aggregated
// may drop the rows that the checkpoint holds. Follower.Lost reports rows that are in neither place.
//
//	follower.go      reads one topic into a table
//	checkpoint.go    stores and loads checkpoints
//	missing_rows.go  finds out whether a table lacks rows
//	set.go           the tables of a list of look-ups
//	cache.go         shares tables within a process
//	joined_topic.go  a topic whose rows have the looked-up columns
//	keeper.go        keeps the rows of the tables that served models join, and writes their checkpoints
package tables
