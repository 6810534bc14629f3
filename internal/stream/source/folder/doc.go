// Package folder reads several files as one table: the parts of a folder, or the files of one command.
//
// A [Table] has one schema that all its parts fit. The schema grows as the parts are read, so a command reads them once, calls
// [Table.Settle], and then gets the same columns in every batch. A folder's name such as country=DE gives the parts below it a
// partition column.
//
// Invariant: no value decides a column's type by being absent. A column takes its type from the parts that have values in it.
package folder
