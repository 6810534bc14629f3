package diskspace

import (
	"errors"
	"os"
	"syscall"
)

// allocate makes f as long as size, with room on the disk for all of it.
func allocate(f *os.File, size int64) error {
	err := syscall.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, syscall.EOPNOTSUPP) {
		return fill(f, size)
	}
	return err
}
