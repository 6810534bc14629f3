// Package uncached moves large pieces of files without leaving them in the page cache. For bytes that are synced anyway and read about
// once, new pages cost more processor time than the transfer.
//
// Only Linux from 6.14 on can do this, on some file systems. Elsewhere the transfers are ordinary ones.
package uncached

import "os"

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
