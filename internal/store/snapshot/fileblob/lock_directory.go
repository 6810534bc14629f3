package fileblob

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/gofrs/flock"

	"github.com/tidemill/tidemill"
)

// lockName is the name of the lock file.
const lockName = "LOCK"

// LockDir takes an exclusive lock on dir, creating the directory if necessary. It does not wait: if dir is already
// locked, the error wraps tidemill.ErrExists. The lock is released by unlock or when the process exits for any reason,
// so a stale lock never has to be removed by hand.
func LockDir(dir string) (unlock func() error, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("data directory %q cannot be made: %w", filepath.Base(dir), errorKind(err))
	}
	lock := flock.New(filepath.Join(dir, lockName), flock.SetFlag(os.O_RDWR|os.O_CREATE), flock.SetPermissions(0o644))
	locked, err := false, errors.ErrUnsupported // Windows cannot sync a directory, so a store there could lose data
	if runtime.GOOS != "windows" {
		locked, err = lock.TryLock()
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("data directory %q cannot be locked: %w", filepath.Base(dir), errorKind(err))
	case !locked:
		return nil, fmt.Errorf("%w: data directory %q is in use by another process; stop that one or choose another directory", tidemill.ErrExists, filepath.Base(dir))
	}
	// The file is not removed, because one process could then lock a new file while another locks the old one that it still has open.
	return lock.Unlock, nil
}

// IsDirLocked reports whether a process holds the lock of LockDir. It creates nothing.
func IsDirLocked(dir string) bool {
	lock := flock.New(filepath.Join(dir, lockName), flock.SetFlag(os.O_RDWR))
	defer lock.Close()
	free, err := lock.TryLock()
	return err == nil && !free
}
