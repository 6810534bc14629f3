package diskspace

import (
	"errors"
	"os"
	"syscall"
)

// allocate extends f to size bytes and reserves disk blocks for all of them.
func allocate(f *os.File, size int64) error {
	err := syscall.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, syscall.EOPNOTSUPP) {
		return fill(f, size)
	}
	return err
}
