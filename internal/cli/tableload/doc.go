// Package tableload reads files as one table, for every command that trains on files, replays them or joins them. For
// `tidemill learn` it also loads the table into a topic.
//
// Read scans all files once for their columns, row count and label values, so that errors are
// reported before anything is stored. Open also shuffles a table that is sorted by its label and has no time
// column; otherwise online training would see one class after the other.
//
// Invariant: a topic holds a table's rows in order, each once. Compare reports whether a topic
// holds this table or a prefix of it, and Put appends the rest. So a table is never stored twice,
// and of a file that has grown only the new rows are added.
package tableload
