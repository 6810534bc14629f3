//go:build unix && !solaris && !aix

package fileblob

import (
	"errors"
	"os"
	"syscall"
)

// lockFile takes an exclusive flock on f without blocking. It returns errLocked if the lock is already held.
func lockFile(f *os.File) error {
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EWOULDBLOCK):
			return errLocked
		default:
			return err
		}
	}
}

// syncDir flushes a directory to disk, so that its entries survive a power failure.
func syncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}
