package fileblob

import (
	"os"

	"golang.org/x/sys/unix"
)

// uncache advises the kernel to drop a file from the page cache. It ignores errors, because the call is only a hint.
func uncache(path string) {
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer f.Close()
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}

// writeBehind starts writing n bytes of f at offset to the disk, without waiting. This shortens the later sync.
func writeBehind(f *os.File, offset, n int64) {
	_ = unix.SyncFileRange(int(f.Fd()), offset, n, unix.SYNC_FILE_RANGE_WRITE)
}
