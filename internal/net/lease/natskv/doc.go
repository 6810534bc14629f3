// Package natskv implements lease.Store in a JetStream key-value bucket, on an embedded or remote server.
//
// An entry is the last message of the subject $KV.<bucket>.<key>, and its revision is the message's sequence number in
// the stream. Every write is one publish that states the subject's expected sequence number, so the server decides each
// race. In a bucket with a TTL, every write sets the TTL again (the client library's Update does not). When an entry
// expires, the server writes a marker that watchers receive.
//
// The bucket differs from the client library's default in three ways. Its first sequence number comes from the clock,
// so that revisions keep increasing when a memory bucket is lost and recreated. Reads go to the stream's leader, not to
// any replica. A write whose response was lost is retried with the same message id and then looked up by that id, so
// its outcome is determined unless the context ends first.
//
// If a bucket is lost with its server, the first client that needs it recreates it. This changes the Incarnation, a
// random name stored in the bucket next to the entries.
package natskv
