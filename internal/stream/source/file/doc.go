// Package file reads rows from files: CSV, TSV, JSON, libsvm, Vowpal Wabbit's text format, Arrow IPC, and logs (syslog,
// web servers, logfmt, Zeek and any other with times). It also reads Parquet files and Excel workbooks if the program supplies those readers.
// Files may be compressed with gzip, zstd or zip.
//
// OpenRows streams one file as record batches. It parses a regular text file on all cores (parallel_parse.go). With a Spool,
// several passes over a file parse it only once.
//
// Invariant: a row is either read as written or reported as bad, with its file, line and column. If no schema is given,
// one is inferred from the first rows (int64, float64, bool, UTC timestamp, utf8). A later row that does not fit the
// schema is a bad row; the schema is not inferred again. An empty field is null, and so are words such as NA and NaN in
// columns of numbers and times. An infinity makes a row bad.
package file
