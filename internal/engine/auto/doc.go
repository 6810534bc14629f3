// Package auto is the learner that needs no settings. It takes columns as they are and learns in one pass,
// predicting each row before it learns it.
//
// For every bucket of a number and every category, a row of table values holds how much weight was seen with it, the sum of
// the labels, and a fast weight. From the first two follows a label average, and with the standardized
// numbers and their ranks those are the inputs x of the first four parts:
//
//	slow     θ·x, solved by recursive Newton steps
//	pairs    slow, corrected by what pairs of the most useful columns leave unexplained (table pairs)
//	fast     the sum of the fast weights, which follow sudden change
//	network  32 rectified units over x and the pairs
//	boosted  up to 100 small trees, grown of the last rows
//	worded   the sum of the weights of a text's words, learned as rows come
//
// Two mixes of these predict. One is for the row that comes next, and makes progressive predictions; the other leaves the
// fast weights out, since a version answers for rows that come much later, and is what Predict and Evaluate use. Both are
// believed as far as they have done better than the mean label (trust.go).
//
// Counts live in tables, the network in tensors. What is solved, and what decides which bucket a number falls into, is a
// Learned in the job's home shard, to which every batch sends sums. A Stepper works on the public part of it. The home shard also keeps
// the last rows (lastrows.go), grows trees of them now and then (seasons.go, effort.go, grow.go, boost.go) and names those in force
// by a number (grown.go). A job that ends grows them once more (final.go), and a long one drops pairs that do not help (prune.go).
//
// From edition 3 on, a rise of the loss makes a job young again (renew.go), and the mixes also take earlier labels (earlier.go).
// A job with a label delay has no fast weights and one mix, and its table rows hold back their newest labels (embargo.go, epochs.go).
//
// plan.go lays out a model, view.go is the public part of the state and learned.go the whole, inputs.go makes x, stepper.go
// computes a batch, delta.go is what it sends.
package auto
