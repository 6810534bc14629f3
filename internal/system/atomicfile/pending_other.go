//go:build !windows

package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/google/renameio/v2"
)

type pendingFile = renameio.PendingFile

// newPendingFile creates the temporary file beside its target. By default the library would use the system's temporary directory.
func newPendingFile(name string, perm fs.FileMode) (*pendingFile, error) {
	return renameio.NewPendingFile(name, renameio.WithTempDir(filepath.Dir(name)), renameio.WithPermissions(perm))
}

// syncDir flushes a directory's entries to disk. It accepts a directory that the user may write but not read, and a file system
// that cannot sync directories, since the file has been replaced by then.
func syncDir(name string) error {
	dir, err := os.Open(name)
	if err == nil {
		err = errors.Join(dir.Sync(), dir.Close())
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}
