//go:build !race

package rows

// poisonFreed says whether freed buffers are overwritten to expose use-after-free bugs. That is done only in builds with the race detector.
const poisonFreed = false
