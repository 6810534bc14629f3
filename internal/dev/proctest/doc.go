// Package proctest runs programs as real processes in tests. A [SharedBinary] is built once for all tests of a package, and
// its [Binary] runs commands. Package launch starts nodes.
//
// A [FaultNetwork] between the processes can be cut and healed.
//
// Invariant: no process outlives its test, even if the test is aborted by its timeout. On Linux the kernel enforces
// that.
package proctest
