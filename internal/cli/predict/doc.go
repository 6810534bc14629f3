// Package predict sends rows to a model for the commands predict, explain and evaluate.
//
// The model is a version on a serving node, or an exported file that this process serves to itself. [Run] returns predictions,
// [Write] writes them to a table, [Explain] adds each column's contribution, and [Evaluate] measures them against labels.
//
// One stored version answers all rows of a file, even if the champion changes meanwhile.
package predict
