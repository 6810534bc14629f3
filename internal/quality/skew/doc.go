// Package skew detects differences between the inputs that a model is trained on and those that its requests get.
//
// There are three checks:
//
//   - Replicas count the columns that requests have ([RequestColumnCounter]), and publish the counts ([PublishReplicaReport]). [RequestColumnStats.MissingColumns]
//     compares them with the topic's newest rows ([MeasureColumnPresence]).
//   - [CompareWindowedAggregates] computes the windowed aggregates of the newest rows twice, as training does and as a replica does.
//   - formerWindowsNotice names the windows that an upgrade could not compute again.
//
// A [Monitor] runs them for a job's status. The judge runs the first before it lets another model take over.
// column_presence.go and window_comparison.go have the reasons for the thresholds.
package skew
