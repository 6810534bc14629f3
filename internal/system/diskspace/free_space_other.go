//go:build !unix

package diskspace

// Disk returns the bytes available to the user on the disk that holds dir, and the disk's size. On this platform they
// are unknown, so ok is always false.
func Disk(string) (free, total int64, ok bool) { return 0, 0, false }
