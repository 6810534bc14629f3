// Package ingest appends files to a topic for the command produce.
//
// [Produce] validates all files before the first append, so that a malformed row leaves the topic unchanged. [Preview] reports how a file
// would be parsed, without a cluster.
package ingest
