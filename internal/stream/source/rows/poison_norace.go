//go:build !race

package rows

// poisonFreed is false without the race detector, so the allocator Reused does not overwrite freed buffers to expose a use after release.
const poisonFreed = false
