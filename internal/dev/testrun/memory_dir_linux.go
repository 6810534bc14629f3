package testrun

import "golang.org/x/sys/unix"

// memoryDir returns a directory in memory for temporary files, or "" if there is none. It must have room for the
// packages that are tested side by side, and allow the programs that tests build to run. A container's default has
// neither.
func memoryDir() string {
	const dir, leastFree = "/dev/shm", 2 << 30
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil || unix.Access(dir, unix.W_OK) != nil {
		return ""
	}
	if fs.Type != unix.TMPFS_MAGIC || fs.Flags&unix.ST_NOEXEC != 0 || float64(fs.Bavail)*float64(fs.Bsize) < leastFree {
		return ""
	}
	return dir
}
