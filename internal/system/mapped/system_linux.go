package mapped

import (
	"os"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const supported = true

// mapNewFile maps a new file without a name. It reserves the space first, because a write to the mapping cannot report a full disk.
func mapNewFile(dir string, bytes int64) ([]byte, error) {
	f, err := os.CreateTemp(dir, ".mapped-")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := os.Remove(f.Name()); err != nil {
		return nil, err
	}
	for err = unix.EINTR; err == unix.EINTR; {
		err = unix.Fallocate(int(f.Fd()), 0, 0, bytes)
	}
	if err != nil {
		return nil, err
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(bytes), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err == nil {
		_ = unix.Madvise(data, unix.MADV_HUGEPAGE) // only a hint, which some file systems ignore
	}
	return data, err
}

// ExpectScatteredReads advises the kernel that f will now be read at random offsets. It is called after the array has been written.
// Data that is already in huge pages stays there, which makes lookups faster. Evicted data is read back in normal pages, so that one
// lookup does not read megabytes from the disk.
func (f *File) ExpectScatteredReads() {
	if f != nil {
		_ = unix.Madvise(f.mappedBytes, unix.MADV_NOHUGEPAGE) // only a hint
		newMajorFaults()                                      // the first write to each page was such a fault, but says nothing about evictions
		runtime.KeepAlive(f)
	}
}

func unmap(data []byte) { _ = unix.Munmap(data) } // Munmap fails only for memory that is not mapped

// FileSystemOf returns the kind of file system that holds a directory.
func FileSystemOf(dir string) FileSystem {
	var stat unix.Statfs_t
	if unix.Statfs(dir, &stat) != nil {
		return OnLocalDisk
	}
	switch uint32(stat.Type) {
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC:
		return InMemory
	case unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC:
		return OnNetwork
	}
	return OnLocalDisk
}

// These constants tune [Cold], which advises prefetching for a while after the process has had major page faults.
const (
	sampleEvery = 10 * time.Millisecond // the shortest interval between two readings of the process's count of major page faults
	coldPerWait = 20 * time.Millisecond // the time that each major page fault adds to the period of prefetching
	longestCold = 2 * time.Second       // Cold advises prefetching for at most this long after the last major page fault
)

// pageFaults records the recent major page faults of the process, from which Cold decides whether to prefetch. Its times are in nanoseconds
// since the process started.
var pageFaults struct {
	sampledAtNanos     atomic.Int64 // when the count of faults was last read
	prefetchUntilNanos atomic.Int64 // the time until which Cold advises prefetching, because mapped pages seem to have been evicted
	majorFaults        atomic.Int64 // the count of major page faults at sampledAtNanos
}

var started = time.Now()

// Cold reports whether the process has recently had major page faults, which suggests that parts of the mapped files are not
// in memory. Only then is Fetch worth its system calls.
func Cold() bool {
	now := int64(time.Since(started))
	if last := pageFaults.sampledAtNanos.Load(); now-last > int64(sampleEvery) && pageFaults.sampledAtNanos.CompareAndSwap(last, now) {
		pageFaults.prefetchUntilNanos.Store(extendCold(pageFaults.prefetchUntilNanos.Load(), now, newMajorFaults()))
	}
	return now < pageFaults.prefetchUntilNanos.Load()
}

// newMajorFaults returns the number of the process's major page faults since the last call.
func newMajorFaults() int64 {
	var usage unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &usage) != nil {
		return 0
	}
	faults := int64(usage.Majflt) //nolint:unconvert // the field has 32 bits on some processors
	return max(0, faults-pageFaults.majorFaults.Swap(faults))
}

// extendCold returns the new time until which mapped pages should be prefetched, after the given number of new major page faults. A few
// faults, such as those for the program's own code, extend it only briefly, because prefetching slows down lookups of rows that are in
// memory.
func extendCold(until, now, faults int64) int64 {
	return min(max(until, now)+faults*int64(coldPerWait), now+int64(longestCold))
}

var pageBytes = uintptr(os.Getpagesize())

// Fetch asks the kernel to prefetch the n bytes at each address, and does not wait for the data. The disk can then serve these reads
// concurrently.
func Fetch(addresses []unsafe.Pointer, n int) {
	for _, p := range addresses {
		first := uintptr(p) &^ (pageBytes - 1)
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, first, uintptr(p)+uintptr(n)-first, unix.MADV_WILLNEED) // only a hint
	}
}
