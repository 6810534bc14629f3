package diskspace

import (
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
)

// LeastQuota is the least that a node can work with, in bytes.
const LeastQuota = 32 << 20

// Quota is how much of its disk a node may use. Within it everything is as on a disk of that size, but that
// snapshots and versions which need more are written all the same.
type Quota struct {
	dir  string
	most int64 // 0: the whole disk

	mu      sync.Mutex
	used    int64         // guarded by mu; by the files below dir, when last counted
	stored  int64         // guarded by mu; that the stream held then
	counted time.Time     // guarded by mu
	took    time.Duration // guarded by mu; to count
}

// NewQuota returns that of a data directory; most is 0 for the whole disk. It does no work.
func NewQuota(dir string, most int64) *Quota { return &Quota{dir: dir, most: most} }

// CheckQuota refuses one that no node can work with.
func CheckQuota(most int64) error {
	if most != 0 && most < LeastQuota {
		return tidemill.Invalid("a disk of %d bytes", "allow at least 32MiB", most)
	}
	return nil
}

// Counting files may take a fiftieth of the time.
const (
	countEvery = 200 * time.Millisecond
	countShare = 50
)

// Disk returns the bytes that may still be written, and of how many; ok is false where that cannot be known. Of a quota that is exceeded
// fewer than none are left: so much has to go before anything may come. stored is what the node's stream holds at the moment: it is what
// changes between two looks at the files.
func (q *Quota) Disk(stored int64) (free, total int64, ok bool) {
	free, total, ok = Disk(q.dir)
	if q.most == 0 || ok && total <= q.most {
		return free, total, ok
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if began := time.Now(); q.counted.IsZero() || began.Sub(q.counted) > max(countEvery, countShare*q.took) {
		q.used, q.stored = Used(q.dir), stored
		q.counted, q.took = began, time.Since(began)
	}
	left := q.most - q.used - max(0, stored-q.stored) // rows that went leave their files a little later
	if ok {
		left = min(left, free)
	}
	return left, q.most, true
}

// Short reports whether so little is left that a node should not begin to write before something is dropped.
func (q *Quota) Short() bool {
	free, total, ok := q.Disk(0)
	return ok && free < Spare(total, free)/2
}

// Used returns how many bytes the files below dir take. Those that go meanwhile do not count.
func Used(dir string) int64 {
	const block = 4096
	sum := int64(0)
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // it has just gone
		}
		if info, err := d.Info(); err == nil {
			sum += (info.Size() + block - 1) / block * block
		}
		return nil
	})
	return sum
}
