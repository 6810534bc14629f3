// Package nats implements a stream on NATS JetStream. The same code serves the embedded server and an external one; the
// caller supplies the *nats.Conn.
//
// A topic consists of a record in the key-value bucket TIDEMILL_TOPICS (identity, partitions and all schema versions)
// and one JetStream stream per partition. A message holds the rows of one append and the offset of its first row. A
// partition's offsets therefore have no gaps, and a search over sequence numbers finds the message that holds an
// offset.
//
// Invariant: the log is the source of truth. The next offset is read from the last message, and an append is published
// on the condition that this message is still the last one. A producer that loses this race waits for its turn
// (take_turns.go), and reads the tail again. Each key prefix has its own subject, whose last message holds the prefix's
// last key. The stored messages therefore show which appends succeeded, even if the producer crashed.
// Keys of single requests share subjects (see request_idempotency_keys.go).
//
// The rows of a loaded file may be in a segment, to which a message refers. A SegmentKeeper owns the segments.
//
// The message format is described in docs/format/stream-message.md.
package nats
