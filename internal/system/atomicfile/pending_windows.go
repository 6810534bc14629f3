package atomicfile

import (
	"bytes"
	"io/fs"

	"github.com/google/renameio/v2/maybe"
)

// pendingFile holds the new contents in memory. Windows has no atomic replacement, so the library writes the file in place.
// The program is not built for Windows, but its Go packages compile there.
type pendingFile struct {
	bytes.Buffer
	name string
	perm fs.FileMode
}

func newPendingFile(name string, perm fs.FileMode) (*pendingFile, error) {
	return &pendingFile{name: name, perm: perm}, nil
}

func (f *pendingFile) CloseAtomicallyReplace() error {
	return maybe.WriteFile(f.name, f.Bytes(), f.perm)
}

func (f *pendingFile) Cleanup() error { return nil }

func syncDir(string) error { return nil }
