// Package proctest runs programs as real processes in tests. Build compiles a program, and Start runs as many instances
// as the test needs. A test can wait until each is ready, read its metrics, and Kill it to simulate a crash.
//
// A Network (internal/faultnet) between the processes can be cut and healed.
//
// Invariant: no process outlives its test, even if the test is aborted by its timeout. On Linux the kernel enforces
// that.
package proctest
