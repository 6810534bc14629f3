// Package bench measures the tidemill program. It has the benchmark suite that [All] runs, and tests of whole clusters
// of processes.
//
// The suite includes [Trains] (passes over a stream), [Stream], [Params] (a parameter server), [Kernels], [Snapshots],
// [Serve], [Swap], [Freshness] (the delay until an event affects predictions, and its effect on quality), [Scale] and
// [Network] (training with network delay). Each returns a report, which package report formats as Go benchmark lines,
// JSON or a web page. Package workload generates the rows. Package peers holds the scripts that run other systems on
// the same rows.
//
// [Chaos] injects faults into a cluster: it kills, pauses and stops processes, makes links slow, lossy or dead, and
// fills a disk. Meanwhile a producer appends rows, a job counts them, and clients request predictions. At the end Chaos
// compares the trained rows with the appended rows, one by one. [Recovery] measures how long training stalls after a
// kill. [Staleness] compares synchronous, bounded and asynchronous training on real data, in one process. [Train]
// measures the speed, quality and memory use of one pass over a stream of clicks in one process.
//
// Invariant: every result is measured, never assumed. If a figure cannot be measured, the run fails and leaves the
// files needed for diagnosis in a directory.
package bench
