// Package rows has the operations on Arrow record batches that all stream drivers share. It checks and evolves schemas,
// fits rows to a schema, and measures, splits, selects, concatenates, encodes and decodes rows.
//
// Invariant: a value is either preserved or refused. The only conversions are the widenings that CanWiden allows, and
// nulls for a column that a row was written without.
//
// The encoding is described in docs/format/stream-message.md.
package rows
