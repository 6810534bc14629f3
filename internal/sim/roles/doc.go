// Package roles runs whole roles under a fake clock: real trainers, workers, parameter servers and
// serving replicas, with their goroutines, timers, queues and retries, in one testing/synctest bubble.
//
// Beneath them are the in-process twins: lease stores, stream and object store in memory, and
// calls that go straight to the other role through a transport that delays and loses them. A
// process crashes (nothing that it says or is told arrives any more, and its leases run out),
// starts again, is cut off from the lease stores, or has its lease taken; a predecessor's late
// writes arrive. The object store is slow, full, fails with and without having done what it was asked,
// and in one seed of three says that writes are durable which a power cut then loses or tears.
//
// Where [github.com/tidemill/tidemill/internal/sim] replays every step of the cores from a seed,
// here the seed gives the schedule, and the runtime the interleaving. What is checked is the
// same from outside: every committed snapshot counts each row below its cut once, the job ends,
// at staleness 0 with the same bits whatever happened, and every replica serves its last version, and
// never one that was not published. Where the store has lost what it had acknowledged, the job may
// fail instead, if it says that something stored is corrupt.
//
// TestGateUnderFaults runs the default gate on a live stream whose label changes its meaning, beside a worse rival.
//
// TestScale runs the same roles without faults, on up to a thousand nodes, and counts their messages.
package roles
