//go:build !unix

package diskspace

// Disk returns the bytes that the user may still write to the disk of dir, and its size; ok is false
// where that cannot be known.
func Disk(string) (free, total int64, ok bool) { return 0, 0, false }
