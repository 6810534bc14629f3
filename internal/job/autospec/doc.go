// Package autospec completes a job that names no features, from a sample of its topic's rows.
//
// Choose infers each column's type: number, category, words, time, or unused. It also infers the
// task from the label and warns of columns that leak the label. It is a pure function of a schema
// and a sample, and a column's type never depends on labels. An ambiguous column is used in both
// ways; a whole number, for example, may be a quantity or an id.
//
// FindCandidateKeys looks for a time column and for keys whose rows repeat; WithWindowedCounts adds windowed counts by those keys to a
// spec. Losses trains a spec on the sample in this process, each row predicted before it is learned, so that the
// caller keeps only the counts that lower the loss.
package autospec
