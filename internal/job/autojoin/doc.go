// Package autojoin infers how to join a table to a job's events when the user has written no ON clause, or only part of one.
//
// A candidate is one possible join: a [Kind] of table, with its key and time columns. The table's rows determine the
// candidates. A trial trains a model on a sample of the events. If the job has a label and enough rows, trials choose among
// the candidates, select aggregates, and find tables that do not lower the loss. The same rows always give the same choice.
//
//	chooser.go     chooses the join for one table, and explains it to the user
//	frame.go       the keys and times of many rows, as numbers
//	keys.go        the columns by which a table can be joined
//	candidates.go  the candidates for a table, over all possible keys
//	kinds.go       the candidates for one key, inferred from the rows
//	results.go     detects table rows that are outcomes of the events, and would leak the label
//	later_times.go detects columns that are filled in after a row's own time
//	periods.go     times that are whole hours, days, weeks or months apart
//	aggregates.go  the aggregates that are tried for a table with many rows per key
//	trial.go       offers the candidates to package trial
//
// chooser.go gives the reasons for the rules.
package autojoin
