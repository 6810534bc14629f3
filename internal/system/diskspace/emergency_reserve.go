package diskspace

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// reserveName is the name of the placeholder file in a data directory that reserves disk space.
const reserveName = "reserve"

// Maximum and minimum size of the placeholder file, in bytes.
const (
	maxReserve = 16 << 20
	minReserve = 1 << 20
)

// EmergencyReserve sets aside disk space in a data directory, so that a full disk can still be cleaned up. Only the process that
// holds the directory's lock may use it.
type EmergencyReserve struct {
	file  string
	dir   string
	limit int64
}

// NewEmergencyReserve returns the EmergencyReserve of a data directory. limit has the same meaning as for NewQuota. It does no I/O.
func NewEmergencyReserve(dir string, limit int64) *EmergencyReserve {
	return &EmergencyReserve{file: filepath.Join(dir, reserveName), dir: dir, limit: limit}
}

// size returns the bytes to reserve: a twentieth of the disk, clamped to [minReserve, maxReserve].
func (r *EmergencyReserve) size(total int64) int64 {
	if r.limit > 0 {
		total = min(total, r.limit)
	}
	return max(minReserve, min(maxReserve, total/20))
}

// Take creates the placeholder file, unless it already exists or the disk has too little free space.
func (r *EmergencyReserve) Take() error {
	free, total, ok := NewQuota(r.dir, r.limit).Disk(0)
	if !ok {
		return nil
	}
	want := r.size(total)
	if st, err := os.Stat(r.file); err == nil && st.Size() >= want {
		return nil
	}
	if free < 2*want {
		return nil
	}
	f, err := os.OpenFile(r.file, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("reserve disk space for clean-up: %w", err)
	}
	err = errors.Join(allocate(f, want), f.Close())
	if err != nil {
		return errors.Join(fmt.Errorf("reserve disk space for clean-up: %w", err), os.Remove(r.file))
	}
	return nil
}

// ReleaseIfNearlyFull deletes the placeholder file if the disk is nearly full, and reports whether it did.
func (r *EmergencyReserve) ReleaseIfNearlyFull() bool {
	free, total, ok := NewQuota(r.dir, r.limit).Disk(0)
	return ok && free < r.size(total) && os.Remove(r.file) == nil
}
