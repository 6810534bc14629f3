package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/owner"
	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
)

// ErrIncompleteRestore is wrapped by the error for a data directory, stream or store that a restore has not finished writing.
var ErrIncompleteRestore = errors.New("holds an incomplete restore")

func incompleteRestoreError(part string) error {
	return fmt.Errorf("%s %w; wait for `tidemill restore` if it is running, and otherwise run it again: %w", part, ErrIncompleteRestore, tidemill.ErrConflict)
}

// CheckNoIncompleteRestore returns an error that wraps ErrIncompleteRestore if a restore into the data directory has begun and not finished.
func CheckNoIncompleteRestore(dir string) error {
	if record, err := os.ReadFile(filepath.Join(dir, clusterKey)); err == nil && backup.IsRestoreMarker(record) {
		return incompleteRestoreError(fmt.Sprintf("data directory %q", filepath.Base(dir)))
	}
	return nil
}

// CheckRestorable returns an error unless dir is new, empty, or was left by an incomplete restore.
func CheckRestorable(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return dataDirWriteError(err)
	}
	isData := func(e os.DirEntry) bool {
		return !slices.Contains([]string{fileblob.LostAndFound, "LOCK", owner.FileName, clusterKey + ".tmp"}, e.Name()) && !atomicfile.IsTemporary(e.Name(), clusterKey)
	}
	if slices.ContainsFunc(entries, isData) && CheckNoIncompleteRestore(dir) == nil {
		return tidemill.Invalid("data directory %q is not empty", "name a new one: existing data is never overwritten", filepath.Base(dir))
	}
	return nil
}

// BeginRestore locks a data directory, marks it as incomplete, and deletes the remains of an earlier restore. The mark stays until
// FinishRestore.
func BeginRestore(dir string) (unlock func() error, err error) {
	if unlock, err = fileblob.LockDir(dir); err != nil {
		return nil, err
	}
	if err := markRestoreIncomplete(dir); err != nil {
		return nil, errors.Join(err, unlock())
	}
	return unlock, nil
}

func markRestoreIncomplete(dir string) error {
	if err := CheckRestorable(dir); err != nil {
		return err
	}
	mark, err := backup.RestoreMarker()
	if err != nil {
		return err
	}
	if err := writeClusterNameFile(dir, mark); err != nil {
		return err
	}
	if err := errors.Join(fsyncClusterNameFile(dir), os.RemoveAll(filepath.Join(dir, "stream")), os.RemoveAll(filepath.Join(dir, "store"))); err != nil {
		return dataDirWriteError(err)
	}
	return nil
}

// FinishRestore writes the cluster's name to a restored data directory, in place of the mark that declares the restore
// incomplete. Later leases get epochs above the given one.
func FinishRestore(dir, cluster string, epoch uint64) error {
	if err := writeClusterIdentity(dir, clusterIdentity{ID: cluster, Epoch: epoch}); err != nil {
		return err
	}
	return fsyncClusterNameFile(dir)
}

// fsyncClusterNameFile flushes the file with the cluster's name to disk, so that it survives a power cut.
func fsyncClusterNameFile(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, clusterKey), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if d, err := os.Open(dir); err == nil {
		_ = d.Sync() // some systems cannot flush a directory
		_ = d.Close()
	}
	return errors.Join(f.Sync(), f.Close())
}
