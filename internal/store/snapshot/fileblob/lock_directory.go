package fileblob

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tidemill/tidemill"
)

// lockName is the name of the lock file.
const lockName = "LOCK"

// errLocked is returned by lockFile if another process, or another open file in this process, holds the lock.
var errLocked = errors.New("locked")

// LockDir takes an exclusive lock on dir, creating the directory if necessary. It does not wait: if dir is already
// locked, the error wraps tidemill.ErrExists. The lock is released by unlock or when the process exits for any reason,
// so a stale lock never has to be removed by hand.
func LockDir(dir string) (unlock func() error, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("data directory %q cannot be made: %w", filepath.Base(dir), errorKind(err))
	}
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, fmt.Errorf("data directory %q cannot be locked: %w", filepath.Base(dir), errorKind(err))
	}
	if err := lockFile(f); err != nil {
		f.Close()
		if errors.Is(err, errLocked) {
			return nil, fmt.Errorf("%w: data directory %q is in use by another process; stop that one or choose another directory", tidemill.ErrExists, filepath.Base(dir))
		}
		return nil, fmt.Errorf("data directory %q cannot be locked: %w", filepath.Base(dir), errorKind(err))
	}
	// Closing the file releases the lock. The file is not removed, because one process could then lock a new file while
	// another locks the old one that it still has open.
	return f.Close, nil
}

// IsDirLocked reports whether a process holds the lock of LockDir. It creates nothing.
func IsDirLocked(dir string) bool {
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	return errors.Is(lockFile(f), errLocked)
}
