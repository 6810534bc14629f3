// Package windowed makes columns that remember: how many rows the same card had within the hour, what it spent today.
//
// Its law: a remembered value is a function of its own partition's log up to its row, and of nothing else. Not of batches,
// rounds, workers, crashes or a model. So whoever reads the log gets the same value.
//
// Compile makes a Plan of a job's columns and a topic's schema. For each partition a caller then reads the log in order:
//
//	pages := plan.Pages(most)
//	bad := plan.Check(rows)                  // rows without a time
//	rows = feature.Drop(rows, bad)           // without them
//	rows, err = plan.Batch(pages, rows)      // with the columns, and remembered
//
// Time is cut into tiles. A row sees its own tile and as many before it as its window has: the whole window, and up to a tile
// more. A page holds 16 tiles of one key; it has an id made of what is remembered, the key and absolute time, so that nothing is
// ever shifted or reset. Its words are 32-bit floats; rows are added in the order of the log.
package windowed
