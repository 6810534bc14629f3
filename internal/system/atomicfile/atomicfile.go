// Package atomicfile replaces files atomically and durably. A reader, or a process that starts after a power failure, finds either the
// old contents or all of the new ones.
//
// The library renameio writes a temporary file, syncs it and renames it. This package then syncs the directory.
package atomicfile

import (
	"io/fs"
	"path/filepath"
	"strings"
)

// A File collects the new contents of a file. They replace the old ones when Commit is called.
type File struct {
	pending *pendingFile
	dir     string
}

// Create begins to replace the named file, which need not exist. The new file has the mode perm, less the umask. The caller must call
// Commit or Discard.
func Create(name string, perm fs.FileMode) (*File, error) {
	pending, err := newPendingFile(name, perm)
	if err != nil {
		return nil, err
	}
	return &File{pending, filepath.Dir(name)}, nil
}

// Write implements io.Writer.
func (f *File) Write(p []byte) (int, error) { return f.pending.Write(p) }

// Commit replaces the file. When it returns nil, the new contents are on disk.
func (f *File) Commit() error {
	defer f.Discard()
	if err := f.pending.CloseAtomicallyReplace(); err != nil {
		return err
	}
	return syncDir(f.dir)
}

// Discard leaves the file as it was. After Commit it does nothing, so it can be deferred.
func (f *File) Discard() { _ = f.pending.Cleanup() }

// WriteFile replaces the named file with data. perm is as for Create.
func WriteFile(name string, data []byte, perm fs.FileMode) error {
	f, err := Create(name, perm)
	if err != nil {
		return err
	}
	defer f.Discard()
	if _, err := f.Write(data); err != nil {
		return err
	}
	return f.Commit()
}

// IsTemporary reports whether a directory entry is a temporary file for the entry target. A killed process leaves such a file behind.
func IsTemporary(entry, target string) bool { return strings.HasPrefix(entry, "."+target) }
