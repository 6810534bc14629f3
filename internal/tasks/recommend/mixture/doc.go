// Package mixture is the engine of a job that recommends. docs/design/recommend.md has the formulas and their reasons.
//
// The probability of a user's next item is a weighted sum of distributions, called members (members.go): one for each item of
// the history, two for the list of each of its newest items, one for each half-life of popularity, and a uniform one. The
// weights are a softmax whose parameters are learned with Adagrad (state.go). All else is counted (train.go).
//
// Three tables have a row for each item (rows.go): its counts, its list of the items that occur near it, and its name. A row
// fades as the job's rows pass, and is then removed. The learned state lists the most popular items, so that the best items are
// found without a scan of the catalogue (rank.go).
//
// A job has one lane and no staleness. A batch's gradient is thus the new value of each row that it has read.
package mixture
