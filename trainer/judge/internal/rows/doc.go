// Package rows reads the topic on which a model is evaluated. It adds the windowed aggregates of the model's job, drops
// rows that cannot be scored, and maintains the constant baseline and the drift detector.
//
// All cuts in this package are indexed by the partitions of that topic.
package rows
