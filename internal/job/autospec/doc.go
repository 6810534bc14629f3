// Package autospec completes a job that names no features, from a sample of its topic's rows.
//
// Choose infers each column's type: number, category, words, time, or unused. It also infers the
// task from the label and warns of columns that leak the label. It is a pure function of a schema
// and a sample, and a column's type never depends on labels. An ambiguous column is used in both
// ways; a whole number, for example, may be a quantity or an id.
//
// The package also generates the candidates for derived columns: windowed counts, earlier labels, features for late labels, and the
// trend. Package trial decides which of them a job gets.
package autospec
