// Package topics exposes a node's stream over gRPC, so that clients can list and describe topics
// and produce rows without a NATS or Kafka client. An HTTPAppender takes rows over HTTP. Package produce
// provides the exactly-once guarantee.
package topics
