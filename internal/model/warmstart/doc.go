// Package warmstart initializes a job from the snapshot of another job whose spec may differ: added or removed
// features, another optimizer, another number of shards, another stream.
//
// New compares the two compiled specs and makes a plan for each feature, table, tensor, optimizer and learned
// transform. Each is carried over, reinitialized or dropped, or it makes the warm start fail with a reason. Write then
// reads the old job's snapshot and writes the parts of the new job's first snapshot.
//
// A value is carried over only if it has the same meaning in both jobs. Where the specs agree, values are copied bit
// for bit, so a job that restarts with its own spec reaches the same digest as an uninterrupted one.
//
// NewGraphStart does the same for a job that starts from the trained weights in a graph file.
package warmstart

// # Reasons
//
// submit --from continues a job under a changed spec. Matching parameters by name could silently give old weights a new meaning. A pure
// function therefore compares both specs and marks each feature, table, tensor, optimizer and transform as carried, initialised, dropped or
// refused. Dropping requires --yes, and a refusal names a remedy. The trainer writes the converted state as the new job's first snapshot,
// which servers restore like any other.
//
// With an unchanged spec, the job reaches the same digest as an uninterrupted one, even with another number of shards.
//
// Rejected:
//
//   - *--force for refusals.* The result would be meaningless, and renaming states the intent.
