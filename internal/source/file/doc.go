// Package file reads rows from files: csv, tsv, JSON, libsvm, Vowpal Wabbit's text, Arrow IPC and, where the
// program brings the reader along, Parquet; gzipped or not.
//
// OpenRows streams one file as record batches.
//
// Invariant: a row is read as it stands or named as bad, with file, line and column. A
// schema that is not given is inferred from the first rows (int64, float64, bool, UTC
// timestamp, utf8), and a later row that does not fit it is a bad row, not a reason to guess
// again. An empty field is null, and so are words such as NA and NaN among numbers and times. An infinity is a bad row.
package file
