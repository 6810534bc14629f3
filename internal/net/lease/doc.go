// Package lease provides a compare-and-set store for small records, and leases built on it. Tidemill decides ownership
// only through successful writes to this store, never through gossip or reads.
//
// A [Store] holds entries, each with a key, a value and a revision. Of any number of concurrent Create or Update calls,
// exactly one succeeds. The others get [tidemill.ErrExists] or [tidemill.ErrConflict], and must read and decide again.
// In a store with a TTL, an entry expires unless it is rewritten within that time. A cluster has two stores. The
// records store is durable and holds jobs and assignments. The sessions store has a TTL and is kept in memory, so that
// no fsync delays a renewal.
//
// A [Session] is a lease. It creates its key when the key is free, and renews it until its context ends. Its Epoch is
// the revision at which it was acquired and never changes, so a larger epoch means a later owner. Valid checks the
// holder's own clock, so a process that was paused sees that its lease has expired before it acts as the owner. If it
// acts anyway, other processes reject its requests because of their old epoch.
//
// The revisions of a bucket only increase, even if the bucket is lost and recreated. A new bucket's first revision is
// the Unix time in microseconds, which grows faster than any write rate. So epochs stay ordered when a memory bucket is
// lost with its server. Callers that cache entries use Incarnation to detect such a loss.
//
// [Mem] is an in-process store, and package natskv implements one in a JetStream key-value bucket. Both pass the suite
// in leasetest, as any new implementation must.
package lease
