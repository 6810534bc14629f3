// Package join labels events with the rows of another topic. An event's labels are the rows that have the event's key
// and a time within a window that starts at the event. The package does no I/O and has no clock of its own. Times are
// Unix milliseconds.
//
// Invariant: an event is labelled only if its window is over and no outage or loss of labels touches the window, and no label
// without a time has its key. Any other event waits or is left out, so a missing label does not become a negative one. A single wrong time, in either topic, neither stops the
// join nor hides an outage.
//
// A pipe, which writes the labelled events to a topic, repeats the following steps. A command that reads files takes
// them once (rowset.Set.WithLabels).
//
//	j.AddLatestEventTimes(p, times)  // the times of the last events of each partition
//	feed.Add(p, batch, now)          // then the label topic, up to its end
//	j.Advance(now)
//	j.NextEventVerdicts(p, times, …) // only for events that were in the topic before the call to AddLatestEventTimes
//	j.EventLabels(key, times, verdicts)
//
// The files:
//
//	label_query.go          the definition of a label; reads labels from rows and builds the label column
//	feed.go                 passes records to the join, also those that cannot be read
//	labels_by_key.go        the labels that are held in memory, by key
//	label_outages.go        gaps between labels, and which of them are outages
//	lost_labels.go          the times of records that have expired or cannot be read
//	key_check.go            whether the labels fail to name their events
//	key_spelling.go         keys that differ only in their spelling, or were rounded
//	event_time_outliers.go  estimates of event time that wrong times do not move
//	join.go                 the verdict on each event
//
// The note below and join.go give the reasons for the rules.
package join

// # Delayed labels
//
// Training on a row before its label can have arrived would treat it as negative. A pipe therefore joins events and labels into a topic of
// settled rows, which a job reads like any other.
//
// Rejected:
//
//   - Joining while the job reads. A replayed batch would see later labels and differ.
//   - Training positives at once and negatives later. It skews the class frequencies.
//   - Corrections. A gradient cannot be taken back.
