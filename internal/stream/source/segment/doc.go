// Package segment writes the files in which a topic keeps loaded rows. A segment lies in the object store, and one message of the
// partition refers to it, so its rows never pass through the broker.
//
// Invariant: a segment is durable before its message is stored, and never changes. The message remains the commit: offsets, append
// keys and exactly-once do not depend on segments.
//
// The format is described in docs/format/stream-message.md.
package segment
