package fileblob

import "sync"

// recentBytes is the amount of recently written data that is left in the page cache, where writes cannot bypass it. Replicas read a version as soon as
// it is written, and a recent snapshot is read when a node takes over from a failed one.
const recentBytes = 512 << 20

// pageCacheEvictor tracks the most recently written files. Older files are dropped from the page cache once they are on disk.
// Otherwise a large snapshot would evict data that others read, and the kernel would be slow to find free pages for it.
type pageCacheEvictor struct {
	mu    sync.Mutex
	files []pageCachedFile // tracked files, oldest first
	bytes int64
}

type pageCachedFile struct {
	path  string
	bytes int64
}

// add tracks a synced file, and returns the oldest files that no longer fit into recentBytes. Files below 1 MiB are
// ignored.
func (r *pageCacheEvictor) add(path string, bytes int64) (old []pageCachedFile) {
	if bytes < 1<<20 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.files = append(r.files, pageCachedFile{path, bytes})
	r.bytes += bytes
	n := 0
	for ; r.bytes > recentBytes; n++ {
		r.bytes -= r.files[n].bytes
	}
	old, r.files = r.files[:n:n], r.files[n:]
	return old
}
