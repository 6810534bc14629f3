package broker

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/tidemill/tidemill"
)

// The server deletes a stream that it fails to open, which happens if the disk is full and the stream needs a repair. So while the
// server starts, every file of a stream has a second hard link under linksDir, from which a deleted stream is put back.

const linksDir = "starting"

var errStreamNotOpened = fmt.Errorf("it cannot be opened, and the log has the cause: %w", tidemill.ErrUnavailable)

// launchWithoutLoss starts the server. If that deletes a stream, it stops the server, puts the stream back and returns errStreamNotOpened.
func (b *Broker) launchWithoutLoss(host string, port int) (*server.Server, error) {
	dir := b.cfg.Dir
	if err := linkStreams(dir); err != nil {
		return nil, err
	}
	srv, err := launchServer(b, host, port)
	if err != nil {
		return nil, errors.Join(err, restoreDeletedStreams(dir))
	}
	deleted, err := deletedStreams(dir)
	if len(deleted) > 0 {
		err = fmt.Errorf("%s of the stream is kept (if the disk is full, free space; to start without its rows, move it away): %w", deleted[0], errStreamNotOpened)
	} else if err == nil {
		err = removeLinks(dir)
	}
	if err != nil {
		shutDownServer(srv)
		return nil, errors.Join(err, restoreDeletedStreams(dir))
	}
	return srv, nil
}

// linkStreams links the files of all streams. It does nothing on a file system without hard links, and nothing on Windows, which cannot
// remove a link to an open file.
func linkStreams(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	err := forEachStreamDir(dir, func(rel, _, _ string) error {
		return fs.WalkDir(os.DirFS(dir), rel, func(name string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.IsDir():
				return os.MkdirAll(filepath.Join(dir, linksDir, name), 0o700)
			}
			return os.Link(filepath.Join(dir, name), filepath.Join(dir, linksDir, name))
		})
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return errors.Join(errDiskFull, removeLinks(dir))
	}
	return removeLinks(dir)
}

// deletedStreams returns the folders of the linked streams that are no longer in the store.
func deletedStreams(dir string) (deleted []string, err error) {
	err = forEachStreamDir(filepath.Join(dir, linksDir), func(rel, _, _ string) error {
		if _, err := os.Lstat(filepath.Join(dir, rel, metaFile)); errors.Is(err, fs.ErrNotExist) {
			deleted = append(deleted, rel)
		}
		return nil
	})
	return deleted, err
}

// restoreDeletedStreams puts the deleted streams back, and removes the other links. The server must not be running.
func restoreDeletedStreams(dir string) error {
	deleted, err := deletedStreams(dir)
	if err != nil {
		return err
	}
	for _, rel := range deleted {
		to := filepath.Join(dir, rel)
		if err := errors.Join(os.RemoveAll(to), os.MkdirAll(filepath.Dir(to), 0o700), os.Rename(filepath.Join(dir, linksDir, rel), to)); err != nil {
			return fmt.Errorf("put %s back from the folder %s (free space and start the node again): %w", rel, linksDir, pathless(err))
		}
	}
	return removeLinks(dir)
}

func removeLinks(dir string) error {
	if err := os.RemoveAll(filepath.Join(dir, linksDir)); err != nil {
		return fmt.Errorf("remove the stream's folder %s: %w", linksDir, pathless(err))
	}
	return nil
}
