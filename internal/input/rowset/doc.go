// Package rowset holds the fixed sets of rows that commands read outside a running job, from files or from topics.
//
// A [Set] can be scanned repeatedly. Its methods derive further sets, such as one with joined columns or one in which
// the missing steps of a series are filled with zeros.
//
// Invariant: all commands read a file in the same order. [Lateness] decides whether that is the file's own order or time order.
package rowset
