package fileblob

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// A directory begins with FirstFormat. RaiseFormat gives it Format, which earlier releases refuse. A newer format is rejected.
const (
	FirstFormat = 1
	Format      = 2
)

const (
	formatName = "FORMAT"
	tempName   = ".tmp"
)

// LostAndFound is the directory at the root of a new ext4 file system. A directory that contains only this entry counts
// as empty.
const LostAndFound = "lost+found"

// Options configures Open. The zero value opens the directory for exclusive writing.
type Options struct {
	// ReadOnly opens an existing directory without locking or modifying it, so that a store that is in use can be
	// inspected. Writes are rejected.
	ReadOnly bool
	// Crowded optionally reports whether the disk is nearly full. Callers retrieve it with blob.Bucket.As.
	Crowded diskspace.NearlyFullFunc
}

// Open opens the store in dir, creating the directory and the store if necessary, and locks it until the bucket is
// closed. It removes partial files left by a crashed process.
//
// The error wraps tidemill.ErrExists if another process has locked the directory. It wraps tidemill.ErrInvalid if the
// directory has a newer format or contains other files, and tidemill.ErrNotFound if a read-only store does not exist.
func Open(dir string, opts Options) (*blob.Bucket, error) {
	b, err := open(dir, opts)
	if err != nil {
		return nil, err
	}
	return blob.NewBucket(b), nil
}

func open(dir string, opts Options) (*bucket, error) {
	root, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("store directory: %w", errorKind(err))
	}
	if opts.ReadOnly {
		switch found, err := containsStore(root); {
		case err != nil:
			return nil, err
		case !found:
			return nil, fmt.Errorf("store directory %q holds no store: %w", filepath.Base(root), tidemill.ErrNotFound)
		}
		return newBucket(root, osFileSystem{}, nil), nil
	}
	// Check before locking too, so that no lock file is created in an unrelated directory.
	if err := checkDirIsEmptyOrStore(root); err != nil {
		return nil, err
	}
	unlock, err := LockDir(root)
	if err != nil {
		return nil, err
	}
	if err := prepareDirForWriting(root); err != nil {
		return nil, errors.Join(err, unlock())
	}
	b := newBucket(root, osFileSystem{}, unlock)
	b.crowded = opts.Crowded
	return b, nil
}

// prepareDirForWriting makes a locked directory ready for writing.
func prepareDirForWriting(root string) error {
	if err := checkDirIsEmptyOrStore(root); err != nil {
		return err
	}
	found, err := containsStore(root)
	if err != nil {
		return err
	}
	temp := filepath.Join(root, tempName)
	if err := os.RemoveAll(temp); err != nil {
		return fmt.Errorf("store directory: half-written files cannot be removed: %w", errorKind(err))
	}
	if err := os.Mkdir(temp, 0o700); err != nil {
		return fmt.Errorf("store directory cannot be written to: %w", errorKind(err))
	}
	if found {
		return nil
	}
	return writeFormat(root, FirstFormat)
}

// RaiseFormat gives a store the newest format, if it is a directory.
func RaiseFormat(store *blob.Bucket) error {
	var b *bucket
	if !store.As(&b) {
		return nil
	}
	if data, err := os.ReadFile(filepath.Join(b.root, formatName)); err == nil && string(data) == strconv.Itoa(Format)+"\n" {
		return nil // a write could fail on a full disk
	}
	return writeFormat(b.root, Format)
}

// writeFormat writes the FORMAT file like any blob, so that it is either complete and durable or as it was.
func writeFormat(root string, format int) error {
	name := filepath.Join(root, tempName, formatName)
	err := writeSynced(name, []byte(strconv.Itoa(format)+"\n"))
	if err == nil {
		err = os.Rename(name, filepath.Join(root, formatName))
	}
	if err == nil {
		err = errors.Join(syncDir(root), syncDir(filepath.Dir(root)))
	}
	if err != nil {
		return fmt.Errorf("store directory: its format cannot be recorded: %w", errorKind(err))
	}
	return nil
}

func writeSynced(name string, data []byte) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

// containsStore reports whether root contains a store. It returns an error if this program cannot read the store's
// format.
func containsStore(root string) (found bool, err error) {
	data, err := os.ReadFile(filepath.Join(root, formatName))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("store directory: its format cannot be read: %w", errorKind(err))
	}
	digits, whole := strings.CutSuffix(string(data), "\n")
	n, err := strconv.Atoi(digits)
	switch {
	case err != nil || n < 1 || !whole || strconv.Itoa(n) != digits:
		return false, fmt.Errorf("store directory %q is %w: its file FORMAT holds no number", filepath.Base(root), tidemill.ErrCorrupt)
	case n > Format:
		return false, tidemill.Invalid("store directory %q has format %d, but this program reads formats up to %d",
			"use the program that wrote it, or a newer one; if no newer program has used a node's store, delete its file FORMAT and run: tidemill repair", filepath.Base(root), n, Format)
	}
	return true, nil
}

// checkDirIsEmptyOrStore rejects a directory that is neither empty nor a store of a known format. This prevents a store from being
// created by accident in, say, a home directory.
func checkDirIsEmptyOrStore(root string) error {
	if found, err := containsStore(root); found || err != nil {
		return err
	}
	entries, err := os.ReadDir(root)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("store directory cannot be read: %w", errorKind(err))
	}
	for _, e := range entries {
		if e.Name() != lockName && e.Name() != tempName && e.Name() != LostAndFound {
			return tidemill.Invalid("directory %q is not empty and holds no store", "choose an empty or a new one", filepath.Base(root))
		}
	}
	return nil
}
