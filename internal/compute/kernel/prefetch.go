package kernel

import "unsafe"

// LineBytes is the cache line size that Prefetch assumes.
const LineBytes = 64

// Prefetch starts loading the given number of cache lines from each address, and does not wait for them. Code that then
// visits the addresses in order finds most of them cached. Prefetch does not access the memory, so the addresses need
// not be valid. It does nothing on architectures other than amd64, or with the tag noasm.
func Prefetch(at []unsafe.Pointer, lines int) {
	if len(at) > 0 && lines > 0 {
		prefetch(&at[0], len(at), lines)
	}
}
