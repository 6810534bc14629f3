// Package rowset holds the fixed sets of rows that commands read outside a running job, from files or from topics.
//
// A [Set] can be scanned repeatedly. [Prepare] gives its rows the joined columns, labels, rows of 0 and windowed aggregates that they
// would get in a running job. A [Report] counts the rows that it leaves out.
//
// Invariant: all commands see the same rows with the same values, because no other code assembles these steps for a table. [Lateness]
// decides whether a file is read in its own order or in time order.
package rowset
