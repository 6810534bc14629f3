// Package windowed computes windowed aggregates: how many payments a card had within the hour, or what it spent today.
//
// Invariant: a row's value is a function of the log up to that row: the merged log of a job with lanes, else the row's partition. It does not depend on batches, rounds,
// workers, crashes or a model, so every reader of the log gets the same value.
//
// Compile makes a Plan of a job's columns and a topic's schema. A caller then reads each log in order:
//
//	pages := plan.Pages(most)
//	bad := plan.Check(rows)                  // rows without a time
//	rows = feature.Drop(rows, bad)           // without them
//	rows, err = plan.Batch(pages, rows)      // with the aggregates; the rows are added to pages
//
// Time is cut into tiles. A row sees its own tile and as many before it as its window has: the whole window, and up to a tile
// more. A page holds 16 tiles of one key. Its id is made of the aggregate, the key and absolute time, so that no page is
// ever shifted or reset. Its words are 32-bit floats; rows are added in the order of the log.
//
// Windows over the label hold only labels that have arrived (labels.go), and may be in rows instead of time (ring.go).
// Histories, and lag, first and last of text, keep values with their times in place of tiles (history.go).
// A job with dedup counts only the first row of each id (dedup.go).
package windowed
