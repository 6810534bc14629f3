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

// A File holds one array, and is mapped for as long as it is reachable. A nil File stands for the heap.
type File struct {
	data   []byte
	failed atomic.Bool
}

// files holds the memory of each file that is mapped.
var files struct {
	sync.Mutex
	data  map[weak.Pointer[File]][]byte
	bytes int64 // total size of data
	least int64 // the lowest value of bytes since the last call of unmapUnreachableFiles
}

func newFile(data []byte) *File {
	f := &File{data: data}
	key := weak.Make(f)
	files.Lock()
	defer files.Unlock()
	if files.data == nil {
		files.data = map[weak.Pointer[File]][]byte{}
	}
	files.data[key] = data
	files.bytes += int64(len(data))
	runtime.AddCleanup(f, unmapFile, key)
	return f
}

// unmapping is held while a file is unmapped, which can take seconds. It lets unmapUnreachableFiles wait for the space.
var unmapping sync.Mutex

// unmapFile unmaps an unreachable file, which frees its disk space. It does nothing if the file is unmapped already.
func unmapFile(key weak.Pointer[File]) {
	unmapping.Lock()
	defer unmapping.Unlock()
	files.Lock()
	data := files.data[key]
	files.Unlock()
	if data == nil {
		return
	}
	unmap(data)
	files.Lock()
	defer files.Unlock()
	delete(files.data, key)
	files.bytes -= int64(len(data))
	files.least = min(files.least, files.bytes)
}

// collectionIsDue reports whether the files have grown by more than a quarter and the given number of bytes. The garbage
// collector paces itself by the heap alone, and would let unreachable files fill the disk.
func collectionIsDue(slack int64) bool {
	files.Lock()
	defer files.Unlock()
	return files.bytes > files.least+files.least/4+slack
}

// unmapUnreachableFiles collects garbage, and returns once the files that it found are unmapped.
func unmapUnreachableFiles() {
	if Bytes() == 0 {
		return
	}
	runtime.GC()
	var unreachable []weak.Pointer[File]
	files.Lock()
	files.least = files.bytes
	for key := range files.data {
		if key.Value() == nil {
			unreachable = append(unreachable, key)
		}
	}
	files.Unlock()
	for _, key := range unreachable {
		unmapFile(key)
	}
}

// Bytes returns the size of all files of the process.
func Bytes() int64 {
	files.Lock()
	defer files.Unlock()
	return files.bytes
}

// Failed reports whether Guard has seen the disk fail to read or write a page of f. The array must then be made again.
func (f *File) Failed() bool { return f != nil && f.failed.Load() }

// ErrDisk means that the disk failed to read or write a page of a file.
var ErrDisk = fmt.Errorf("the disk of the data directory failed while a table was in use (check that disk): %w", tidemill.ErrUnavailable)

// Guard calls work, and returns ErrDisk if the disk fails while work uses a file in the calling goroutine. Outside of
// Guard, such a failure ends the process.
func Guard(work func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		p := recover()
		if f := faultedFile(p); f != nil {
			f.failed.Store(true)
			err = ErrDisk
		} else if p != nil {
			panic(p)
		}
	}()
	return work()
}

// IsDiskFailure reports whether a recovered value belongs to Guard. Code that recovers panics below Guard must pass such
// a value on.
func IsDiskFailure(p any) bool { return faultedFile(p) != nil }

// faultedFile returns the file in which a memory fault caused the panic p, or nil.
func faultedFile(p any) *File {
	fault, ok := p.(interface{ Addr() uintptr })
	if !ok {
		return nil
	}
	files.Lock()
	defer files.Unlock()
	for key, data := range files.data {
		first := uintptr(unsafe.Pointer(&data[0]))
		if first <= fault.Addr() && fault.Addr() < first+uintptr(len(data)) {
			return key.Value()
		}
	}
	return nil
}
