// Package autospec completes a job that names no features, from a sample of its topic's rows.
//
// Choose decides what each column is to a model: a number, a category, words, a time, or nothing that can help. It
// also infers the task from the label and warns of columns that leak it. It is a pure function of a schema and a
// sample, and a column's type never depends on labels. Where a guess could be wrong both readings are kept, as with a
// whole number, which may be a quantity or an id.
//
// FindKeys looks for a time column and for keys whose rows repeat; WithCounts adds windowed counts by those keys to a
// spec. Losses trains a spec on the sample in this process, each row predicted before it is learned, so that the
// caller keeps only the counts that lower the loss.
package autospec
