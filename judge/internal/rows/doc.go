// Package rows reads the topic that a model is judged on. It adds the windowed columns of the model's job, drops rows that cannot be
// scored, and maintains the constant baseline and the drift detector.
//
// All cuts here are by the partitions of that topic.
package rows
