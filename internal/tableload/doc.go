// Package tableload reads files as one table and puts it into a topic, for `tidemill learn`.
//
// Open reads all files once: their columns, how many rows there are and what the label's values are, so that what is wrong is
// said before anything is stored. A table that is sorted by its label and has no times is shuffled, by a seed: a model that
// learns row by row would see one class after the other.
//
// Its one law: a topic holds a table's rows in their order, each once. Compare says whether a topic holds this table, or its
// beginning; Put adds what is missing. So the same table is never stored twice, and of a file that has grown only the new
// rows are.
package tableload
