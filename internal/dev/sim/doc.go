// Package sim simulates a whole cluster in one goroutine, so that a seed replays a run exactly.
//
// The simulated job counts ids. Each parameter holds the number of times that its id was seen, and a value that depends
// on the order and the inputs of every optimizer step. After each committed snapshot, the World compares the counts
// with the rows below the snapshot's cut, which is one offset per partition. At staleness 0 it also recomputes the
// snapshot's rounds serially and compares every value. A job with lanes merges its topic's partitions
// into one log. Its recorded row order must lead from one cut to the next and must
// sort the backlog by time. Its result must equal that of a topic with one partition. With several
// lanes at staleness 0, it also keeps pages that the lanes share (window_pages.go).
//
// The simulation runs this production code:
//   - the step cores of worker, ps and trainer, which hold all protocol state
//   - package order, which merges the topic
//   - the default gate, gate.Line
//   - the parts of internal/store/snapshot and internal/store/registry that handle records: chains, manifests, fences,
//     versions, decisions, champions, savepoints, compaction, garbage collection and the retirement of versions
//
// That code uses a bucket whose writes can fail, or be acknowledged and then lost. Restores, collectors and savepoints
// advance one store access at a time, so that two collectors can interleave.
//
// The rest is modelled, with as little logic as the production code around the cores has:
//   - the sessions and watches of the lease store
//   - the stream, its producers, and the sequencer's reads
//   - the parts of a snapshot, as incremental layers of counts instead of Arrow data
//   - the judge around the gate: scoring with synthetic losses, operators' orders, and recovery from the stored state
//   - the serving replicas and the clients
//
// Each model copies the production code's order of effects, its retries, and its handling of lost replies.
//
// A schedule of operations (Op) drives the cluster. It is drawn from the seed or written in testdata. Operations
// include crashes, pauses, cut links, lost, duplicated and reordered messages, disk faults, clock jumps, membership
// changes and client requests. The invariant checks use only externally visible behaviour: the data that is stored,
// applied, acknowledged and served.
//
// Every fault ends by itself, so any subset of a schedule is valid and a failing one can be shrunk. A few operations are scripted
// combinations of faults that chance would rarely produce. testdata keeps instructive schedules with their transcripts (-rewrite updates
// them).
//
// Invariants are checked from outside, and never trust what a core says. Among them:
//
//   - Every row below a cut is counted in each snapshot and version. At staleness 0, a serial replay of the granted rounds gives the same
//     values.
//   - With lanes, the recorded order leads from one cut to the next, no push exceeds train.batch, and a backlog gives the values of one
//     partition that is sorted by time. The pages that the lanes share equal those of a pass row by row.
//   - Each epoch has one owner, and no write of a fenced process is accepted.
//   - No blob of a retained snapshot or savepoint is removed. Records are never replaced, and cuts only grow.
//   - Replicas serve only champions that have a recorded decision, and no file of the champion or its anchor is removed.
//   - After any crash, the gate remembers its scored rows, its final decisions and an operator's choice. What it takes for the champion is
//     what the last champion record names.
//   - Acknowledged rows and promotions survive, and the job ends.
//
// To show that the simulator finds bugs, go run ./internal/dev/sim/mutants builds broken variants of the product with go build -overlay.
// Each must fail an assertion within 100 schedules, and a panic or a timeout does not count; CI runs four (-quick). For bugs outside the
// cores, internal/dev/sim/roles runs complete roles in a testing/synctest bubble over a lossy transport. There the schedule is
// reproducible, but the interleaving of goroutines is not.
//
//	go test ./internal/dev/sim ./internal/dev/sim/roles                      # 6 schedules per staleness (20 in make full), 3 with complete roles
//	go test ./internal/dev/sim -run Random -schedules 1000 -timeout 1h   # 1,000 per staleness
//	go test ./internal/dev/sim/roles -schedules 100                      # more with complete roles
//	go run ./internal/dev/sim/schedules -n 3000                          # 3,000, cycling through the staleness values
//	go test ./internal/dev/sim -run Random -v -seed 7 -staleness 2       # one, with its transcript
//
// Rejected:
//
//   - Real Arrow files in the simulator. They are ten times slower, and other tests cover them.
//   - Fault injection into real processes only. tidemill bench chaos does this and finds what no model can, but its runs cannot be
//     replayed.
//   - Random mutation of operators. Most mutants break no promise of the protocol.
package sim
