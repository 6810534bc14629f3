package integrity

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill/internal/net/broker/storefile"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
)

// Repair makes a store usable that a Guard has refused. It keeps every intact row and record, and moves aside what cannot be read. Where
// the extent of a loss is unknown, it assumes the least that the files prove. It also moves aside the files named by others, which lie
// beside dir. No broker may be using dir. The other arguments are those of NewGuard.
//
// It returns the incident's folder, or "" if nothing was damaged.
func Repair(dir string, buckets []jetstream.StreamConfig, others ...string) (folder string, err error) {
	q := &quarantine{dir: dir}
	for _, path := range others {
		if err := q.move(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return q.folder, err
		}
	}
	if err := errors.Join(restoreDeletedStreams(dir), salvageStore(dir, q)); err != nil {
		return q.folder, err
	}
	f, err := check(dir, buckets, readWitness(dir), true)
	if err == nil {
		err = applyPlans(f.plans, q)
	}
	return q.folder, err
}

// salvageStore moves aside every entry that the check or the server could not open, and writes back the readable parts of files. It fails
// if it lacks a permission, because that is no damage.
func salvageStore(dir string, q *quarantine) error {
	streamsDir := storefile.StreamsDir(dir)
	top := filepath.Dir(filepath.Dir(streamsDir))
	if !exists(top) {
		return nil
	}
	return filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		relative, _ := filepath.Rel(streamsDir, path) // both lie in dir
		names := strings.Split(relative, string(filepath.Separator))
		inStream := names[0] != ".." && len(names) > 1
		isFolder := !inStream || (len(names) == 2 && slices.Contains([]string{storefile.BlocksDir, storefile.ConsumersDir}, names[1]))
		info, err := os.Stat(path) // an operator may have linked a folder to another disk
		switch {
		case errors.Is(err, fs.ErrPermission):
			return err
		case err == nil && isFolder && info.IsDir():
			return nil
		case err == nil && !isFolder && info.Mode().IsRegular():
			return salvageFile(path, info.Size(), q)
		}
		if err := q.move(path); err != nil || !entry.IsDir() {
			return err
		}
		return fs.SkipDir
	})
}

func salvageFile(path string, size int64, q *quarantine) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) {
		return err
	} else if err != nil {
		return q.move(path)
	}
	data, whole := readAroundErrors(f, min(size, maxBlockBytes))
	if err := f.Close(); err != nil || (whole && size <= maxBlockBytes) {
		return err
	}
	if err := q.move(path); err != nil {
		return err
	}
	return atomicfile.WriteFile(path, data, 0o600)
}

// readAroundErrors reads size bytes. The pages that cannot be read are zeros, and whole is then false.
func readAroundErrors(r io.ReaderAt, size int64) (data []byte, whole bool) {
	data = make([]byte, size)
	if _, err := r.ReadAt(data, 0); err == nil {
		return data, true
	}
	const pageBytes = 4096
	for at := int64(0); at < size; at += pageBytes {
		page := data[at:min(size, at+pageBytes)]
		if _, err := r.ReadAt(page, at); err != nil {
			clear(page)
		}
	}
	return data, false
}
