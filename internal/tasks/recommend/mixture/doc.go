// Package mixture is the engine of recommendation jobs. train.go has the formulas and their reasons.
//
// The probability of a user's next item is a weighted sum of distributions, called members (members.go). The user's history is the
// sequence of the user's recent events, and an item is seen if it occurs there. Each item has a neighbour list, which counts the items
// that occur near it in histories. There is one member for each seen item, two for the neighbour list of each of the newest seen items,
// one for each half-life of popularity, and a uniform one. The weights are a softmax whose parameters are learned with Adagrad
// (state.go). The members themselves are made of counts of events (train.go).
//
// Three tables have a row for each item (rows.go): its popularity counts, its neighbour list, and its name. Counts decay with the number
// of rows that the job has trained on, and an item whose count has become too small is removed. The learned state lists the most
// popular items, so that the best items are usually found without a scan of the catalogue (rank.go).
//
// A job trains on one batch at a time, with current parameters, so no other batch changes a table row between the read and the update.
// The worker therefore sends the parameter servers the new value of each row that it has read, in place of a gradient.
package mixture
