// Package expr evaluates a job's computed columns and its row filter, such as ln(1 + amount) and country <> 'test'.
//
// The language is the subset of SQL that docs/guide/sql.md lists. A Parser turns text into Nodes. Compile type-checks
// them against a topic's columns and returns a Program. A Program computes one column for a whole batch, using typed
// slices with null flags. The result depends only on the row, and uses the project's own exp and log, so every reader
// of the row gets the same bits.
//
// An invalid result is null. Examples are 1/0, ln(-1), an integer overflow, and a cast of text that cannot be parsed. A
// Program counts these values.
//
// Columns holds all compiled expressions of one job, including its filter. To an expression, a windowed aggregate is one more
// column of the row, so callers add the aggregates first.
package expr
