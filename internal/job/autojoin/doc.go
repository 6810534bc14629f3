// Package autojoin decides how events are joined with a table that the user gives without a complete clause.
//
// The table's rows say which readings are possible. A reading is a Kind with its keys and times. If the job has a label and enough rows,
// trials on a sample of the events then choose among the readings, select the aggregates of details, and leave out a table that does not
// lower the loss. The same rows always give the same choice.
//
//	chooser.go     the choice for one table, and its notes
//	frame.go       the keys and times of many rows, as numbers
//	keys.go        the columns by which a table can be joined
//	readings.go    the readings of a table, by all its keys
//	kinds.go       the readings that fit the rows of a key
//	periods.go     times that are whole hours, days, weeks or months apart
//	aggregates.go  the aggregates that are tried for details
//	screen.go      ranks aggregates by the errors that they explain
//	trial.go       trains on the sample
//
// docs/design/joins.md gives the reasons for the rules.
package autojoin
