package fileblob

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/uncached"
)

// fileSystem abstracts the file system operations of a write, so that tests can make each of them fail.
type fileSystem interface {
	// create creates a new file. It fails if the file exists.
	create(path string) (writableFile, error)
	// mkdir creates one directory. It fails if the directory exists.
	mkdir(path string) error
	// link creates a hard link. It fails if the new name exists.
	link(from, to string) error
	// rename renames a file, replacing any file with the new name.
	rename(from, to string) error
	// syncDir flushes a directory to disk.
	syncDir(path string) error
}

type writableFile interface {
	Write(p []byte) (int, error)
	Sync() error
	Close() error
}

type osFileSystem struct{}

func (osFileSystem) create(path string) (writableFile, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	return &osFile{File: f}, nil
}

// behindBytes is the number of written bytes after which write-back to the disk is started.
const behindBytes = 4 << 20

// osFile is a file that starts write-back to the disk while it is still being written.
type osFile struct {
	*os.File
	written, begun int64 // bytes written, and bytes whose write-back has been started
}

func (f *osFile) Write(p []byte) (int, error) {
	n, err := uncached.File{File: f.File}.WriteAt(p, f.written)
	if f.written += int64(n); f.written-f.begun >= behindBytes {
		writeBehind(f.File, f.begun, f.written-f.begun)
		f.begun = f.written
	}
	return n, err
}

func (osFileSystem) mkdir(path string) error      { return os.Mkdir(path, 0o700) }
func (osFileSystem) link(from, to string) error   { return os.Link(from, to) }
func (osFileSystem) rename(from, to string) error { return os.Rename(from, to) }
func (osFileSystem) syncDir(path string) error    { return syncDir(path) }

// errorKind converts an operating system error to a tidemill error kind. It removes the file path, because errors should
// show blob names and not reveal the location on disk.
func errorKind(err error) error {
	cause := err
	var path *fs.PathError
	var link *os.LinkError
	switch {
	case errors.As(err, &path):
		cause = path.Err
	case errors.As(err, &link):
		cause = link.Err
	}
	switch {
	case errors.Is(cause, syscall.ENOSPC):
		return fmt.Errorf("%w: %w", tidemill.ErrFull, cause)
	case errors.Is(cause, fs.ErrPermission), errors.Is(cause, syscall.EROFS):
		return fmt.Errorf("%w: %w", tidemill.ErrDenied, cause)
	case errors.Is(cause, fs.ErrNotExist), errors.Is(cause, syscall.ENOTDIR):
		return fmt.Errorf("%w: %w", tidemill.ErrNotFound, cause)
	case errors.Is(cause, fs.ErrExist):
		return fmt.Errorf("%w: %w", tidemill.ErrExists, cause)
	default:
		return cause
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
