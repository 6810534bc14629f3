package integrity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/tidemill/tidemill/internal/net/broker/storefile"
)

// The server deletes even an intact stream if opening it fails, as when the disk fills up at that moment. No check can foresee that. So
// while the server starts, each file has a second hard link under linksDir, from which a deleted stream is put back.

const linksDir = "starting"

// linkStreams links the files of all streams. It does nothing on a file system without hard links, and nothing on Windows, which cannot
// remove a link to an open file.
func linkStreams(dir string) error {
	from, to := storefile.StreamsDir(dir), storefile.StreamsDir(filepath.Join(dir, linksDir))
	if runtime.GOOS == "windows" || !exists(from) {
		return nil
	}
	err := fs.WalkDir(os.DirFS(from), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			return os.MkdirAll(filepath.Join(to, name), 0o700)
		}
		return os.Link(filepath.Join(from, name), filepath.Join(to, name))
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return errors.Join(err, removeLinks(dir))
	}
	return removeLinks(dir)
}

// restoreDeletedStreams puts the deleted streams back, and removes the other links. The server must not be running.
func restoreDeletedStreams(dir string) error {
	linked, err := storefile.List(storefile.StreamsDir(filepath.Join(dir, linksDir)))
	if err != nil {
		return err
	}
	for _, s := range linked {
		to := filepath.Join(storefile.StreamsDir(dir), s.Name())
		if exists(filepath.Join(to, storefile.ConfigFile)) { // the server deletes this file first
			continue
		}
		if err := errors.Join(os.RemoveAll(to), os.MkdirAll(filepath.Dir(to), 0o700), os.Rename(string(s), to)); err != nil {
			return fmt.Errorf("put %s back from the folder %s: %w", s.Name(), linksDir, err)
		}
	}
	return removeLinks(dir)
}

func removeLinks(dir string) error { return os.RemoveAll(filepath.Join(dir, linksDir)) }
