// Package tables keeps the tables of package lookup up to date with their topics. Pipes, serving replicas and the commands that read
// files all use it, so they give an event the same columns.
//
// A table's topic is its only durable state. A checkpoint in the object store shortens the start, and is ignored if it is missing,
// damaged or does not match the topic.
//
//	follower.go      reads one topic into a table
//	checkpoint.go    stores and loads checkpoints
//	set.go           the tables of a list of look-ups
//	cache.go         shares tables within a process
//	joined_topic.go  a topic whose rows have the looked-up columns
//	keeper.go        holds the topics of served models, and writes their checkpoints
package tables
