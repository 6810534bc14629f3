package diskspace

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/mapped"
)

// LeastQuota is the smallest disk quota that a node can work with, in bytes.
const LeastQuota = 32 << 20

// Quota limits the disk space that a node may use. The node behaves as if the disk had that size, except that snapshots
// and versions are still written if they exceed it.
type Quota struct {
	dir   string
	limit int64 // quota in bytes; 0 means the whole disk

	mu      sync.Mutex
	used    int64         // size of the files below dir at the last count; guarded by mu
	stored  int64         // bytes in the stream at the last count; guarded by mu
	counted time.Time     // time of the last count; guarded by mu
	took    time.Duration // duration of the last count; guarded by mu
}

// NewQuota returns a quota of limit bytes for a data directory; 0 means the whole disk. It does no I/O.
func NewQuota(dir string, limit int64) *Quota { return &Quota{dir: dir, limit: limit} }

// CheckMinimumQuota rejects a quota that is too small for a node.
func CheckMinimumQuota(limit int64) error {
	if limit != 0 && limit < LeastQuota {
		return tidemill.Invalid("a disk quota of %d bytes is too small", "allow at least 32MiB", limit)
	}
	return nil
}

// File sizes are counted at most once per countEvery, and counting may take at most 1/countShare of the time.
const (
	countEvery = 200 * time.Millisecond
	countShare = 50
)

// Disk returns the free and total bytes under the quota; ok is false if they cannot be determined. If the quota is
// exceeded, free is negative by the excess. stored is the current size of the node's stream, which accounts for growth
// since the files were last counted. The files of package mapped have no names, but count too.
func (q *Quota) Disk(stored int64) (free, total int64, ok bool) {
	free, total, ok = Disk(q.dir)
	if q.limit == 0 || ok && total <= q.limit {
		return free, total, ok
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if began := time.Now(); q.counted.IsZero() || began.Sub(q.counted) > max(countEvery, countShare*q.took) {
		q.used, q.stored = UsedBytes(q.dir), stored
		q.counted, q.took = began, time.Since(began)
	}
	left := q.limit - q.used - mapped.Bytes() - max(0, stored-q.stored) // ignore a decrease, because the files shrink only some time after rows are deleted
	if ok {
		left = min(left, free)
	}
	return left, q.limit, true
}

// Short reports whether free space is so low that a node should delete data before it starts to write.
func (q *Quota) Short() bool {
	free, total, ok := q.Disk(0)
	return ok && free < HeadroomBytes(total, free)/2
}

// fileKey narrows the search for another link to a file.
type fileKey struct {
	name     string
	modified int64
}

// UsedBytes returns the disk space of the files below dir, in bytes. It ignores files that are deleted during the walk, and counts
// hard links with the same name once.
func UsedBytes(dir string) int64 {
	const block = 4096
	sum, seen := int64(0), map[fileKey][]fs.FileInfo{}
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // skip directories, and files that were just deleted
		}
		if info, err := d.Info(); err == nil {
			key := fileKey{info.Name(), info.ModTime().UnixNano()}
			if !slices.ContainsFunc(seen[key], func(other fs.FileInfo) bool { return os.SameFile(info, other) }) {
				seen[key] = append(seen[key], info)
				sum += (info.Size() + block - 1) / block * block
			}
		}
		return nil
	})
	return sum
}
