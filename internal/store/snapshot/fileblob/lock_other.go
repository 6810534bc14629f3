//go:build !unix || solaris || aix

package fileblob

import (
	"errors"
	"os"
)

// lockFile always fails on platforms without flock. Two processes that write to one directory would lose data, so a
// writable store is not supported there.
func lockFile(*os.File) error {
	return errors.ErrUnsupported
}

// syncDir is never called on this platform, because no directory can be opened for writing.
func syncDir(string) error { return errors.ErrUnsupported }
