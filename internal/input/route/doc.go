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
