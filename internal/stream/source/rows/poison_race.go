//go:build race

package rows

// poisonFreed makes the pooling allocator Reused overwrite each freed buffer, to expose use-after-free bugs. A value that is used after its
// array was released is then visibly wrong, and the race detector reports its use by another goroutine.
const poisonFreed = true
