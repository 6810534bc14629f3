// Package produce appends files or standard input to a topic. It implements `tidemill produce`.
//
// Run reads rows with package source/file, creates the topic or extends its schema, distributes the
// rows over partitions and appends them.
//
// Append does the same for the body of a request, which it checks as a whole before it appends a row.
//
// On a topic of several partitions, each chunk of the input is one source.Write, and its appends are
// sent concurrently. Sorting the rows by their stamps restores the order of the input. The exception is
// a write that was interrupted: its missing rows belong to a later write, that of the run that resumes.
//
// Invariant: a repeated run resumes the earlier one. Every append carries a key: the input's
// identity and the number of the next input row. A run first asks each partition for the last key
// with that identity and skips the rows before it. So no row is duplicated or lost, however the
// earlier run ended and whatever the batch sizes are. A key also names the key that it follows, so
// the same holds for concurrent runs: each appends only the rows that the others have not.
package produce

// # Conditional appends
//
// Each append of produce has a key INPUT/NUMBER, where the number grows with the position in the input. A repeated key adds nothing, and a
// lower number is refused. That is not enough for two concurrent runs with different append sizes: rows 0–99 of one run would be accepted
// after rows 0–59 of the other, so rows 0–59 would be stored twice.
//
// A key of the form INPUT/AFTER..NUMBER is therefore accepted only if the input's last key in that partition has the number AFTER.
// Otherwise the append fails with ErrConflict. The check is atomic with the append. After a conflict, produce rereads the last key, skips
// the stored rows and continues. Concurrent runs together add each row once, in order.
