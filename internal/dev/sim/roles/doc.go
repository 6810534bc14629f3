// Package roles tests complete roles under a fake clock. It runs real trainers, workers, parameter servers and serving
// replicas, with their goroutines, timers, queues and retries, in one testing/synctest bubble.
//
// The lease stores, the stream and the object store are their in-memory implementations. Calls go directly to the other
// role, through a transport that delays and loses them. Most pulls and pushes use real gRPC streams, which stall and break.
// The tests inject these faults:
//   - A process crashes, so that its messages stop and its leases expire, and later restarts.
//   - A process is cut off from the lease stores, or its lease is revoked.
//   - A former leader's writes arrive late.
//   - The object store is slow or full, or reports errors whether or not it has carried out the request.
//   - For one seed in three, the object store acknowledges writes that a power cut then loses or truncates.
//
// Unlike in [github.com/tidemill/tidemill/internal/dev/sim], the seed determines only the fault schedule, and the Go
// runtime determines the interleaving. The invariants are the same. Every committed snapshot counts each row below its
// offsets once. The job finishes, and at staleness 0 its result is bit-identical under any faults. Every replica ends
// up serving the job's last version, and never serves an unpublished one. If the store has lost acknowledged data, the
// job may fail instead, provided that it reports the corruption.
//
// TestGateUnderFaults runs the default gate on a live stream whose label changes its meaning. A second, worse job
// competes with the first.
//
// TestScale runs the same roles without faults, on up to a thousand nodes, and counts their messages.
package roles
