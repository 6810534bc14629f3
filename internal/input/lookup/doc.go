// Package lookup joins events with the rows of other topics as of each event's time. It does no I/O and has no clock. Times are Unix
// milliseconds.
//
// The rule: an event gets the newest row of its key that has a time no later than the event's, and that arrived no later than the
// event. Rows without a time column are infinitely old, and of equal times the later row in the log wins. Requests and files have no
// arrival, so only the first condition binds them. Table.find has this rule for every caller.
//
//	resolve.go     checks a Lookup against the columns of both sides
//	plain_joins.go chooses the times of a look-up that states none
//	time_sample.go the samples from which they are chosen
//	table.go       the rows of each key, in order
//	key_index.go   a hash table that takes less memory than a map
//	row.go         the encoding of a row
//	find.go        the rule
//	summaries.go   aggregates over an interval
//	validity.go    rows that end
//	local_dates.go reads dates and times in the zone of a look-up
//	late_values.go refuses an aggregate that reads a column before it is filled in
//	hindsight.go   finds the columns that are filled in when a row is replaced
//	prune.go       drops the history that no event needs
//	joiner.go      adds the looked-up columns to a batch
//	key.go         equal keys of different types
//	values.go      the encoding of a row's values
//	checkpoint.go  a table as a file
//	survey.go      finds joins that match little or nothing
//	key_names.go   the columns of events whose names refer to a table
//
// Package tables fills a Table from a topic. docs/design/windows.md gives the reasons for the rules.
package lookup

// # Arrival bounds what an event sees
//
// A pipe may wait a week for labels, or be paused. By times alone, it would then see backdated rows that no request saw. An event therefore
// gets only rows that were appended before it. Rows that exist at the first submit count as always known, so the order in which history was
// loaded does not matter.
//
// The pipe reads its tables to their ends after each batch of events, and never waits for their event time. An idle table would otherwise
// stop training.
//
// Limits. An event that arrives days late sees a table without times as it is on arrival. If history is produced into a running job, its
// tables must come first.
