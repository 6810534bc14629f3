// Package inspectdir connects package inspect to a directory: it finds the store there, and asks the directory's node
// for the states of its jobs. Package inspect itself needs only a store, and does not depend on the node.
package inspectdir

import (
	"errors"
	"os"
	"path/filepath"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
)

// Open opens a store for reading. path is the store's directory or a data directory; for any other path the error wraps
// tidemill.ErrInvalid. The caller closes the bucket.
func Open(path string) (*blob.Bucket, error) {
	bad := func(what, remedy string) error {
		return &tidemill.InputError{Place: tidemill.Place{File: path}, What: what, Remedy: remedy}
	}
	const remedy = "name a node's data directory, its folder store, or a backup"
	st, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, bad("there is no such directory", remedy)
	case errors.Is(err, os.ErrPermission):
		return nil, bad("this user may not read the directory", "run the command as a user who may")
	case err != nil:
		return nil, bad("the directory cannot be read", remedy)
	case !st.IsDir():
		return nil, bad("this is a file", remedy)
	}
	if err := node.CheckNoIncompleteRestore(path); err != nil {
		return nil, err
	}
	dir := path
	if !isStore(dir) {
		if dir = filepath.Join(path, "store"); !isStore(dir) {
			return nil, bad("there is no store in this directory", remedy)
		}
	}
	return fileblob.Open(dir, fileblob.Options{ReadOnly: true})
}

func isStore(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "FORMAT"))
	return err == nil
}
