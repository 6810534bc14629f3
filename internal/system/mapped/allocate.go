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

// Config says in which directory a process creates its mapped files, and how much space they may take.
type Config struct {
	Dir string
	// SpareDiskBytes returns the number of bytes that new files may still take.
	SpareDiskBytes func() int64
	Logger         *slog.Logger
	// MinBytes is the size of the smallest array that is stored in a file. If it is 0, the constant MinBytes applies.
	MinBytes int64
	// FreeMemoryBytes returns the free memory, and whether it is known. If it is nil, ram.AvailableBytes is used.
	FreeMemoryBytes func() (int64, bool)
}

// A directory is a place for mapped files that Use has registered.
type directory struct {
	Config
	unusableReason     error       // why the directory can never hold files, or nil
	heapFallbackLogged atomic.Bool // whether a fallback to the heap has been logged since the last file was created
}

// directories lists the registered directories, oldest first. New files are created in the last one. A process has several
// if it runs several nodes.
var directories struct {
	sync.Mutex
	inUse []*directory
}

// Use makes Allocate store large arrays as mapped files in cfg.Dir. This applies to the whole process, until stop is called.
func Use(cfg Config) (stop func()) {
	d := &directory{Config: cfg}
	d.MinBytes = cmp.Or(d.MinBytes, MinBytes)
	if d.FreeMemoryBytes == nil {
		d.FreeMemoryBytes = ram.AvailableBytes
	}
	if FileSystemOf(cfg.Dir) == InMemory {
		d.unusableReason = errors.New("the data directory is on a file system that lies in memory")
	}
	directories.Lock()
	defer directories.Unlock()
	directories.inUse = append(directories.inUse, d)
	return func() {
		directories.Lock()
		defer directories.Unlock()
		directories.inUse = slices.DeleteFunc(directories.inUse, func(other *directory) bool { return other == d })
	}
}

func currentDirectory() *directory {
	directories.Lock()
	defer directories.Unlock()
	if n := len(directories.inUse); n > 0 && supported {
		return directories.inUse[n-1]
	}
	return noDirectory
}

// Allocate returns a zeroed array of n 64-bit words, and the mapped file that stores the array. The file is nil if the array is on the
// heap. If neither the disk nor the memory has enough space, the error wraps tidemill.ErrFull.
func Allocate(n int) ([]uint64, *File, error) {
	d, bytes := currentDirectory(), 8*int64(n)
	if bytes < d.MinBytes {
		return make([]uint64, n), nil, nil
	}
	data, err := d.create(bytes)
	if err == nil {
		d.heapFallbackLogged.Store(false)
		return unsafe.Slice((*uint64)(unsafe.Pointer(&data[0])), n), newFile(data), nil
	}
	if full := d.checkMemory(bytes+workingBytes, d.FreeMemoryBytes, err); full != nil {
		return nil, nil, full
	}
	if d != noDirectory && !d.heapFallbackLogged.Swap(true) {
		d.Logger.Warn("large tables are kept in memory instead of files", "why", err, "remedy", diskRemedy)
	}
	return heapWords(n), nil, nil
}

// AllocateInHeap returns a zeroed array of n 64-bit words on the heap. If there is not enough free memory, the error wraps
// tidemill.ErrFull.
func AllocateInHeap(n int) ([]uint64, error) {
	d, bytes := currentDirectory(), 8*int64(n)
	if bytes >= d.MinBytes {
		if err := d.checkMemory(bytes, d.FreeMemoryBytes, nil); err != nil {
			return nil, err
		}
	}
	return heapWords(n), nil
}

// workingBytes is the memory that must remain free after an array has been put on the heap instead of in a file. The caller needs this
// memory for temporary buffers while it fills the array.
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

// CheckSpace checks that there is space for a planned allocation, and returns an error that wraps tidemill.ErrFull if there is not.
// inFiles is the total size in bytes of the large arrays, which may be stored in mapped files. inHeap is the size in bytes of all other
// data. free reports the free memory.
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

// checkMemory returns an error unless the given number of bytes of memory are free. noFile is the reason why a file cannot
// be used instead, for the error message. It may be nil.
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
	if d.unusableReason != nil || d.SpareDiskBytes() >= bytes {
		return d.unusableReason
	}
	unmapUnreachableFiles()
	if spare := d.SpareDiskBytes(); spare < bytes {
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
	OnLocalDisk FileSystem = iota // a local disk, or a file system that is not recognized
	InMemory                      // such as tmpfs, whose files take as much memory as the heap would
	OnNetwork                     // such as NFS, on which a page that is not cached costs a round trip
)
