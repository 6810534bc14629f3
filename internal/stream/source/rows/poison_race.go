//go:build race

package rows

// poisonFreed says whether [Reused], the pooling allocator, overwrites each freed buffer. This exposes use-after-free bugs: a value
// that is used after its array was released is visibly wrong. If another goroutine uses the value, the race detector reports it.
const poisonFreed = true
