//go:build unix

package diskspace

import "syscall"

// Disk returns the bytes that the user may still write to the disk of dir, and its size; ok is false
// where that cannot be known.
func Disk(dir string) (free, total int64, ok bool) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil || st.Blocks == 0 {
		return 0, 0, false
	}
	return int64(st.Bavail) * int64(st.Bsize), int64(st.Blocks) * int64(st.Bsize), true
}
