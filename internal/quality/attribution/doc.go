// Package attribution measures how much predictions depend on each column.
//
// Importance applies to a model: it is the increase in loss when a column's values are permuted
// among labelled rows. Contributions apply to one row: they are Shapley values, which add up to its
// score. Both treat the model as a black box and request predictions on synthetic rows, so a
// column's value includes all features and crosses derived from it.
package attribution
