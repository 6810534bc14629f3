//go:build unix

package diskspace

import "syscall"

// Disk returns the bytes available to the user on the disk that holds dir, and the disk's size. ok is false if they
// cannot be determined.
func Disk(dir string) (free, total int64, ok bool) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil || st.Blocks == 0 {
		return 0, 0, false
	}
	return int64(st.Bavail) * int64(st.Bsize), int64(st.Blocks) * int64(st.Bsize), true
}
