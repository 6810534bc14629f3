// Package peerenv sets up the Python environment in which the benchmarks run other systems. Package bench/peers holds
// the scripts and the lock files.
package peerenv
