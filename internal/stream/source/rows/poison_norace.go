//go:build !race

package rows

// poisonFreed is set only in builds with the race detector.
const poisonFreed = false
