package diskspace

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// reserveName is the file of a data directory that holds back room on its disk.
const reserveName = "reserve"

// Most and least bytes that are held back.
const (
	mostReserve  = 16 << 20
	leastReserve = 1 << 20
)

// Reserve holds back room on the disk of a data directory, for the clean-up of a full one. It belongs
// to whoever holds the directory's lock.
type Reserve struct {
	file string
	dir  string
	most int64
}

// NewReserve returns that of a data directory; most is as for NewQuota. It does no work.
func NewReserve(dir string, most int64) *Reserve {
	return &Reserve{file: filepath.Join(dir, reserveName), dir: dir, most: most}
}

// size is a twentieth of a small disk, and enough for a clean-up on others.
func (r *Reserve) size(total int64) int64 {
	if r.most > 0 {
		total = min(total, r.most)
	}
	return max(leastReserve, min(mostReserve, total/20))
}

// Take holds the room back unless it is held already, or the disk has little left.
func (r *Reserve) Take() error {
	free, total, ok := NewQuota(r.dir, r.most).Disk(0)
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
		return fmt.Errorf("hold back room for a clean-up: %w", err)
	}
	err = errors.Join(allocate(f, want), f.Close())
	if err != nil {
		return errors.Join(fmt.Errorf("hold back room for a clean-up: %w", err), os.Remove(r.file))
	}
	return nil
}

// Give returns the room to the disk when that is nearly full, and reports whether it did.
func (r *Reserve) Give() bool {
	free, total, ok := NewQuota(r.dir, r.most).Disk(0)
	return ok && free < r.size(total) && os.Remove(r.file) == nil
}
