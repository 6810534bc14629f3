// Package kafka implements a stream on Apache Kafka. It supports topics that Tidemill writes (format arrow), and topics
// of plain JSON, CSV, Avro or Protobuf records that other programs produce.
//
// A topic of format arrow consists of two Kafka topics. One holds frames (package frame). The other is a compacted
// index with the topic's schemas and the last append under each key prefix. Offsets count rows. Each frame states its
// own offsets, so Kafka's commit markers and aborted transactions do not affect them. An append is a transaction over
// both topics, by the one producer that holds the partition's transactional id. A producer that takes over the id
// fences the previous holder. Therefore no two appends get the same offsets, and append keys are remembered
// permanently.
//
// A topic of plain records is read-only. Each record is a row with Kafka's own offset, so offsets have gaps at
// transaction markers. A record that cannot be decoded is listed as a bad record of its batch. Rows that compaction
// removes from the middle of the log are an error unless the configuration allows that.
//
// Each Avro, Protobuf or Kafka Connect schema is reduced to a shape (data_type.go), in which columns are found by name. The
// rules for Debezium's change records are in debezium_changes.go. ExternalTopicRouter.Complete fills in a spec's columns and tests them on a
// sample of the topic.
//
// Readers track their own positions. Partitions are assigned manually and read with read-committed isolation. An offset
// that the log no longer holds is an error, and is never reset. If the spec names a consumer group, its offsets are
// committed for dashboards, but never read.
//
// The message format is described in docs/format/stream-message.md.
package kafka

// # Reading by offset
//
// The protocol needs offset ranges that contain the same rows on every read. Kafka counts messages, gives offsets to commit markers, has no
// conditional append, and deletes by its own retention rules. stream.kafka.format selects one of two kinds of topic.
//
// Readers send their own read-committed Fetch requests. Each reader therefore knows its exact position, also across markers and aborted
// transactions, and nothing resets it.
//
// Rejected:
//
//   - The client library's consumer. It resets positions by its own rules and silently skips empty ranges. Its group would be a second
//     record of positions.
