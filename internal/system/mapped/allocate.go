package mapped

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/hugepage"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// Config says where the files of a process lie.
type Config struct {
	Dir string
	// Spare returns the number of bytes that further files may take.
	Spare  func() int64
	Logger *slog.Logger
	// MinBytes is the size from which an array gets a file; 0 means the constant MinBytes.
	MinBytes int64
	// Free returns the free memory in bytes, and whether it is known; nil means ram.AvailableBytes.
	Free func() (int64, bool)
}

// A directory is a Config that is in use.
type directory struct {
	Config
	unusable error       // why the directory can never hold files, or nil
	warned   atomic.Bool // whether the warning about arrays in the heap was logged since the last file was created
}

// directories holds the directories in use. Only the newest gets files. A process has several if it runs several nodes.
var directories struct {
	sync.Mutex
	all []*directory
}

// Use makes Allocate create files in a directory, for the whole process, until stop is called.
func Use(cfg Config) (stop func()) {
	d := &directory{Config: cfg}
	d.MinBytes = cmp.Or(d.MinBytes, MinBytes)
	if d.Free == nil {
		d.Free = ram.AvailableBytes
	}
	if FileSystemOf(cfg.Dir) == InMemory {
		d.unusable = errors.New("the data directory is on a file system that lies in memory")
	}
	directories.Lock()
	defer directories.Unlock()
	directories.all = append(directories.all, d)
	return func() {
		directories.Lock()
		defer directories.Unlock()
		directories.all = slices.DeleteFunc(directories.all, func(other *directory) bool { return other == d })
	}
}

func currentDirectory() *directory {
	directories.Lock()
	defer directories.Unlock()
	if n := len(directories.all); n > 0 && supported {
		return directories.all[n-1]
	}
	return noDirectory
}

// Allocate returns n words that are zero, and the file that holds them. The file is nil if they lie in the
// heap. If neither the disk nor the memory has space for them, the error wraps tidemill.ErrFull.
func Allocate(n int) ([]uint64, *File, error) {
	d, bytes := currentDirectory(), 8*int64(n)
	if bytes < d.MinBytes {
		return make([]uint64, n), nil, nil
	}
	data, err := d.create(bytes)
	if err == nil {
		d.warned.Store(false)
		return unsafe.Slice((*uint64)(unsafe.Pointer(&data[0])), n), newFile(data), nil
	}
	if full := d.checkMemory(bytes+workingBytes, d.Free, err); full != nil {
		return nil, nil, full
	}
	if d != noDirectory && !d.warned.Swap(true) {
		d.Logger.Warn("large tables are kept in memory instead of files", "why", err, "remedy", diskRemedy)
	}
	return heapWords(n), nil, nil
}

// AllocateInHeap returns n words in the heap. If the memory has no space for them, the error wraps tidemill.ErrFull.
func AllocateInHeap(n int) ([]uint64, error) {
	d, bytes := currentDirectory(), 8*int64(n)
	if bytes >= d.MinBytes {
		if err := d.checkMemory(bytes, d.Free, nil); err != nil {
			return nil, err
		}
	}
	return heapWords(n), nil
}

// workingBytes is the memory that an array must leave free if it goes to the heap, for the buffers that fill it.
const workingBytes = 64 << 20

// hugeWords is the minimum array size, in words, for which huge pages are requested.
const hugeWords = 1 << 20

func heapWords(n int) []uint64 {
	words := make([]uint64, n)
	if n >= hugeWords {
		hugepage.Advise(words)
	}
	return words
}

// CheckSpace returns an error that wraps tidemill.ErrFull unless there is space for large arrays of inFiles bytes, and
// for other data of inHeap bytes. free reports the free memory.
func CheckSpace(inFiles, inHeap int64, free func() (int64, bool)) error {
	d := currentDirectory()
	if inFiles < d.MinBytes {
		return d.checkMemory(inFiles+inHeap, free, nil)
	}
	noFile := d.checkDisk(inFiles)
	if noFile != nil {
		inHeap += inFiles
	}
	return d.checkMemory(inHeap, free, noFile)
}

const diskRemedy = "give the data directory a local disk with four times the model's size, and allow that with --max-disk"

// checkMemory returns an error unless the given number of bytes are free. noFile is the reason why they are not in a
// file, or nil.
func (d *directory) checkMemory(bytes int64, free func() (int64, bool), noFile error) error {
	left, enough := ram.HasEnoughFree(bytes, free)
	if enough {
		return nil
	}
	shortage := fmt.Sprintf("%d MiB are needed, and %d MiB of memory are free", bytes>>20, left>>20)
	if noFile == nil || d == noDirectory {
		return fmt.Errorf("%s (give the process more, or train a smaller model): %w", shortage, tidemill.ErrFull)
	}
	return fmt.Errorf("%s; files cannot be used, because %v (%s): %w", shortage, noFile, diskRemedy, tidemill.ErrFull)
}

// checkDisk returns the reason why the directory cannot take files of the given size, or nil.
func (d *directory) checkDisk(bytes int64) error {
	if d.unusable != nil || d.Spare() >= bytes {
		return d.unusable
	}
	unmapUnreachableFiles()
	if spare := d.Spare(); spare < bytes {
		return fmt.Errorf("the data directory has %d MiB to spare", max(0, spare)>>20)
	}
	return nil
}

// create maps a new file of the given size.
func (d *directory) create(bytes int64) ([]byte, error) {
	if collectionIsDue(16 * d.MinBytes) {
		unmapUnreachableFiles()
	}
	if err := d.checkDisk(bytes); err != nil {
		return nil, err
	}
	data, err := mapNewFile(d.Dir, bytes)
	if err != nil {
		return nil, fmt.Errorf("the data directory takes no file: %w", errtext.WithoutPath(err))
	}
	return data, nil
}

// FileSystem is a kind of file system.
type FileSystem int

// The kinds of file systems.
const (
	OnLocalDisk FileSystem = iota // also any kind that is not known
	InMemory                      // such as tmpfs, whose files take as much memory as the heap would
	OnNetwork                     // such as NFS, on which a page that is not cached costs a round trip
)
