package mapped

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"unsafe"
	"weak"

	"github.com/tidemill/tidemill"
)

// A File is an unlinked, memory-mapped file that stores one array. It stays mapped for as long as the File is reachable, and
// its disk space is freed afterwards. A slice of the array does not keep it reachable. A nil *File means that the array is
// on the heap.
type File struct {
	mappedBytes []byte
	diskFailed  atomic.Bool
}

// files records all mapped files of the process. It refers to them weakly, so that they can become unreachable.
var files struct {
	sync.Mutex
	mappings                map[weak.Pointer[File]][]byte
	totalBytes              int64 // total size of the mappings
	lowestTotalBytesSinceGC int64 // the lowest value of totalBytes since the last call of unmapUnreachableFiles
}

func newFile(data []byte) *File {
	f := &File{mappedBytes: data}
	key := weak.Make(f)
	files.Lock()
	defer files.Unlock()
	if files.mappings == nil {
		files.mappings = map[weak.Pointer[File]][]byte{}
	}
	files.mappings[key] = data
	files.totalBytes += int64(len(data))
	runtime.AddCleanup(f, unmapFile, key)
	return f
}

// unmapping is held while a file is unmapped, which can take seconds. This makes unmapUnreachableFiles wait until the disk
// space is really free.
var unmapping sync.Mutex

// unmapFile unmaps an unreachable file, which frees its disk space. It does nothing if the file is unmapped already.
func unmapFile(key weak.Pointer[File]) {
	unmapping.Lock()
	defer unmapping.Unlock()
	files.Lock()
	data := files.mappings[key]
	files.Unlock()
	if data == nil {
		return
	}
	unmap(data)
	files.Lock()
	defer files.Unlock()
	delete(files.mappings, key)
	files.totalBytes -= int64(len(data))
	files.lowestTotalBytesSinceGC = min(files.lowestTotalBytesSinceGC, files.totalBytes)
}

// collectionIsDue reports whether a garbage collection should be forced, to free the disk space of unreachable files. The garbage
// collector looks only at the size of the heap, so on its own it would let such files fill the disk.
//
// A collection is due when the total size of the files exceeds 1.25*lowest + slack bytes, where lowest is the smallest total size since
// the last forced collection.
func collectionIsDue(slack int64) bool {
	files.Lock()
	defer files.Unlock()
	return files.totalBytes > files.lowestTotalBytesSinceGC+files.lowestTotalBytesSinceGC/4+slack
}

// unmapUnreachableFiles collects garbage, and returns once the files that it found are unmapped.
func unmapUnreachableFiles() {
	if Bytes() == 0 {
		return
	}
	runtime.GC()
	var unreachable []weak.Pointer[File]
	files.Lock()
	files.lowestTotalBytesSinceGC = files.totalBytes
	for key := range files.mappings {
		if key.Value() == nil {
			unreachable = append(unreachable, key)
		}
	}
	files.Unlock()
	for _, key := range unreachable {
		unmapFile(key)
	}
}

// Bytes returns the total size of the mapped files that this package holds.
func Bytes() int64 {
	files.Lock()
	defer files.Unlock()
	return files.totalBytes
}

// Failed reports whether the disk has failed to read or write a page of f during a call of Guard. The owner must then rebuild the array
// that f stores.
func (f *File) Failed() bool { return f != nil && f.diskFailed.Load() }

// ErrDisk means that the disk failed to read or write a page of a file.
var ErrDisk = fmt.Errorf("the disk of the data directory failed while a table was in use (check that disk): %w", tidemill.ErrUnavailable)

// Guard calls work, and returns ErrDisk if the disk fails while work uses a file in the calling goroutine. Outside of
// Guard, such a failure ends the process.
func Guard(work func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		p := recover()
		if f := faultedFile(p); f != nil {
			f.diskFailed.Store(true)
			err = ErrDisk
		} else if p != nil {
			panic(p)
		}
	}()
	return work()
}

// IsDiskFailure reports whether the recovered panic value p is a memory fault in a mapped file. Code that recovers panics
// inside Guard must panic again with such a value.
func IsDiskFailure(p any) bool { return faultedFile(p) != nil }

// faultedFile returns the file in which a memory fault caused the panic p, or nil.
func faultedFile(p any) *File {
	fault, ok := p.(interface{ Addr() uintptr })
	if !ok {
		return nil
	}
	files.Lock()
	defer files.Unlock()
	for key, data := range files.mappings {
		first := uintptr(unsafe.Pointer(&data[0]))
		if first <= fault.Addr() && fault.Addr() < first+uintptr(len(data)) {
			return key.Value()
		}
	}
	return nil
}
