// Package core is a worker's protocol for one partition. It fences the previous owner, finds out where that owner
// stopped, and then trains the granted batches in order.
//
// A Core is a step function, (state, event) → (state, effects), without I/O, clock or goroutine. Package worker carries
// out its effects with real services, and the simulator (internal/dev/sim) with simulated services and faults. row_reuse.go
// decides which cached rows a batch may reuse.
package core
