// Package windowed computes windowed aggregates, such as the number of payments by a card in the last hour, or its
// total spending today.
//
// Invariant: a row's value is a function of the log up to that row. For a job with lanes that is the merged log, and
// otherwise the row's partition. The value does not depend on batches, rounds, workers, crashes or a model, so every
// reader of the log gets the same value.
//
// Compile builds a Plan from a job's columns and a topic's schema. A caller then reads each log in order:
//
//	pages := plan.Pages()
//	bad := plan.Ignored(rows)                // find the rows that windows do not read
//	rows = feature.Drop(rows, bad)           // remove them
//	rows, err = plan.Batch(pages, rows)      // add the aggregates, and update pages
//
// Event time is divided into tiles. A row's aggregate covers its own tile and a full window of earlier tiles, so it may
// exceed the window by up to one tile. A page holds 16 tiles of one key. Its id is derived from the aggregate, the key
// and absolute time, so no page is ever shifted or reset. A page consists of words, which are 32-bit floats. Rows are
// added in log order.
//
// Windows over the label hold only labels that have arrived (label_aggregates.go), and may be measured in rows instead of time
// (last_labels_ring.go). Histories, and the lag, first and last of a text column, store values with their times instead of tiles
// (history.go). A job with dedup counts only the first row of each id (dedup.go). In a job with updates.id, a
// later record of a row gets the aggregates of its first record (count_first_record_only.go). The lanes of a job share its pages
// (earlier_lane_rows.go). past_rows.go tells which aggregates a request about a past event cannot get.
//
// The windows of a pipe are exact. They have no tiles, and keep the time and the value of each row instead (exact_plan.go).
package windowed
