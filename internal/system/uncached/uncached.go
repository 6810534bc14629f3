// Package uncached moves large pieces of files without leaving them in the page cache. For bytes that are synced anyway and read about
// once, new pages cost more processor time than the transfer.
//
// Only Linux from 6.14 on can do this, on some file systems. Elsewhere the transfers are ordinary ones.
package uncached

import "os"

// # Page cache
//
// A large snapshot would evict the stream's log from the page cache, and allocating fresh pages costs kernel time. From Linux 6.14 on, a
// directory store therefore writes and reads large pieces past the cache. Otherwise it keeps only the last 512 MB that it wrote in the
// cache, since replicas and recovering servers read those files next. It releases older files with posix_fadvise, on Linux only.
//
// Rejected:
//   - Releasing everything. Version swaps and recovery would wait for the disk.
//   - O_DIRECT. It has the same drawback, needs aligned buffers, and is not available on every file system.

// minBytes is the size of the smallest transfer that is worth a wait for the disk.
const minBytes = 256 << 10

// File is a file whose large transfers bypass the page cache. A read still finds the pages that are there, and a write still needs Sync.
type File struct{ *os.File }

// ReadAt implements io.ReaderAt.
func (f File) ReadAt(p []byte, at int64) (int, error) {
	n := 0
	if len(p) >= minBytes {
		n = read(f.File, p, at)
	}
	rest, err := f.File.ReadAt(p[n:], at+int64(n)) // this also reports what has stopped the transfer
	return n + rest, err
}

// WriteAt implements io.WriterAt.
func (f File) WriteAt(p []byte, at int64) (int, error) {
	n := 0
	if len(p) >= minBytes {
		n = write(f.File, p, at)
	}
	rest, err := f.File.WriteAt(p[n:], at+int64(n))
	return n + rest, err
}
