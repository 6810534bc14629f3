// Package autojoin decides how events are joined with a table that the user gives without a complete clause.
//
// A candidate is one possible join: a [Kind] of table, with its key and time columns. The table's rows determine the
// candidates. A trial trains a model on a sample of the events. If the job has a label and enough rows, trials choose among
// the candidates, select aggregates, and find tables that do not lower the loss. The same rows always give the same choice.
//
//	chooser.go     the choice for one table, and its notes
//	frame.go       the keys and times of many rows, as numbers
//	keys.go        the columns by which a table can be joined
//	candidates.go  the candidates for a table, over all possible keys
//	kinds.go       the candidates for one key, inferred from the rows
//	results.go     detects rows that the events have caused
//	periods.go     times that are whole hours, days, weeks or months apart
//	aggregates.go  the aggregates that are tried for details
//	screen.go      ranks aggregates by the errors that they explain
//	trial.go       trains on the sample
//
// docs/design/joins.md gives the reasons for the rules.
package autojoin
