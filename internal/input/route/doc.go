// Package route traces a job's rows back through the pipes that fill its topic.
//
// A row reaches the job's topic only after a label join has waited for its label, possibly for days. A request needs
// the row in its windows at once. [FindPipes] therefore lists the pipes from the first label join to the job's topic, and a
// [CompiledPipeline] applies their conditions, expressions and dropped repeats to the join's input, without waiting for labels.
//
// Pipes before the first label join are not traced. They deliver their rows within a second, and their target may have
// other producers.
//
// [FindLookups] traces the columns that pipes have joined from tables, so that replicas can look them up for requests.
//
// [UpstreamPipes] lists all pipes on which a topic depends, and [TopicsLackingRows] the topics that an outage of Kafka affects.
package route

// # Replicas apply the pipes
//
// A label join delays a row for days, so replicas read the join's input. submit reduces each pipe from there to the job's topic to the
// columns that the windows read, and stores the result in the spec. It refuses a job if a window, or a condition after the join, reads the
// joined label or a PREDICT; if two pipes fill one topic after the join; or if a pipe passes a row on only when it is updated.
//
// Rejected:
//   - A second topic that each pipe fills at once. It doubles the stored rows, and an exported model could not take it along.
//
// Limits. A pipe that is replaced by another statement changes no existing spec. The check of windows reports the difference.
