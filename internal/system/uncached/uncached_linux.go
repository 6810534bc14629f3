package uncached

import (
	"os"

	"golang.org/x/sys/unix"
)

// read and write return the number of bytes that they have moved, which is 0 after any error.
func read(f *os.File, p []byte, at int64) int {
	n, _ := unix.Preadv2(int(f.Fd()), [][]byte{p}, at, unix.RWF_DONTCACHE)
	return max(n, 0)
}

func write(f *os.File, p []byte, at int64) int {
	n, _ := unix.Pwritev2(int(f.Fd()), [][]byte{p}, at, unix.RWF_DONTCACHE)
	return max(n, 0)
}
