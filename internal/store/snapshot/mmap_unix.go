//go:build unix

package snapshot

import "syscall"

// reserve maps n zeroed bytes outside the Go heap. It returns nil if the mapping fails.
func reserve(n int) []byte {
	b, err := syscall.Mmap(-1, 0, n, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return nil
	}
	return b
}

// release unmaps memory that reserve returned.
func release(b []byte) { _ = syscall.Munmap(b) }
