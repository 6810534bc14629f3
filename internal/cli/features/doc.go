// Package features writes the rows of a topic or file to a table, together with the columns that a job computes.
//
// The values are point-in-time correct: a row's windowed aggregates cover only the row itself and earlier rows.
package features
