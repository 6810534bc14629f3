//go:build race

package rows

// poisonFreed makes Reused overwrite each freed buffer. A value that is kept after its array was released then changes
// at once, and the race detector reports its use by another goroutine.
const poisonFreed = true
