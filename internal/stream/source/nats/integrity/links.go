package integrity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill/internal/net/broker/storefile"
)

// The server deletes even an intact stream if opening it fails, as when the disk fills up at that moment. No check can foresee that. So
// while the server starts, each file has a second hard link under linksDir, from which a deleted stream is put back.

const linksDir = "starting"

// linkStreams links the files of all streams. It does nothing on a file system without hard links, and nothing on Windows, which cannot
// remove a link to an open file.
func linkStreams(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	err := forEachStream(dir, func(s storefile.Stream) error {
		to := filepath.Join(storefile.StreamsDir(filepath.Join(dir, linksDir)), s.Name())
		return fs.WalkDir(os.DirFS(string(s)), ".", func(name string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.IsDir():
				return os.MkdirAll(filepath.Join(to, name), 0o700)
			}
			return os.Link(s.Path(name), filepath.Join(to, name))
		})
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

func removeLinks(dir string) error {
	links := filepath.Join(dir, linksDir)
	return errors.Join(forEachStream(links, func(s storefile.Stream) error { return os.RemoveAll(string(s)) }), os.RemoveAll(links))
}

// forEachStream calls f concurrently for the streams of a broker's directory. Their links take half of a large store's start.
func forEachStream(dir string, f func(storefile.Stream) error) error {
	streams, err := storefile.List(storefile.StreamsDir(dir))
	var g errgroup.Group
	g.SetLimit(maxConcurrentFiles)
	for _, s := range streams {
		g.Go(func() error { return f(s) })
	}
	return errors.Join(err, g.Wait())
}
