// Package logodds summarizes the predictions for a binary label in a histogram of their log-odds.
//
// The histogram has a bounded size, and yields the metrics that depend on the order of the rows: the AUC, the average precision, and
// the precision and recall at any threshold. Unlike a sample of the same size, it counts every row of a rare class. The gate and the
// backtest both use it.
package logodds
