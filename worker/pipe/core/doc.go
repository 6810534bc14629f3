// Package core is the protocol for one partition of a pipe's source topic. It decides which rows are read next, the key
// under which they are appended, and where a new process resumes, given only the keys.
//
// A Core is a step function without I/O, clock or goroutine. Package pipe carries out the Effect that Step returns and
// reports the result in the next Event. Any number of Cores may work on the same partition at once, each with its own
// start and its own lost responses: every row is still appended once, and in order.
//
// Invariant: if the last key with a source partition's prefix has the number N, the target partition contains each of
// its rows from before source offset N exactly once. An append names the key that it follows, so no other append can
// come in between (package internal/stream/produce).
package core

// # Resuming from the last key
//
// A pipe's position is stored in its output. Each conditional append has the key PIPE/AFTER..NEXT, where NEXT is the source offset read so
// far. A process that takes over reads the last keys and resumes at the lowest.
//
// Rejected:
//
//   - Offsets only in the pipe's record. A crash between the two writes would duplicate or lose rows.
