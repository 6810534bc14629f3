//go:build !race

package rows

// poisonFreed is false without the race detector, so Reused does not overwrite freed buffers.
const poisonFreed = false
