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
package sim
