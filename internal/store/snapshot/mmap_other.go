//go:build !unix

package snapshot

// reserve returns nil on this platform, so callers allocate from the Go heap.
func reserve(int) []byte { return nil }

func release([]byte) {}
