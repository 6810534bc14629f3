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

// ExpectScatteredReads is called once f is filled. The file keeps the huge pages that it has, which make lookups faster.
// Evicted rows come back in small pages, because a lookup must not read megabytes from the disk.
func (f *File) ExpectScatteredReads() {
	if f != nil {
		_ = unix.Madvise(f.data, unix.MADV_NOHUGEPAGE) // only a hint
		runtime.KeepAlive(f)
	}
}

func unmap(data []byte) { _ = unix.Munmap(data) } // it fails only for memory that is not mapped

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

const (
	sampleEvery = 10 * time.Millisecond // interval at which Cold asks the system
	coldPerWait = 20 * time.Millisecond // time for which each wait for the disk keeps the process cold
	longestCold = 2 * time.Second       // limit on the sum of these times
)

// waits is the state of Cold. Its times count from started.
var waits struct {
	sampledAt, coldUntil atomic.Int64
	faults               atomic.Int64 // the number of major page faults at sampledAt
}

var started = time.Now()

// Cold reports whether the process has recently waited for a page of a mapped file, so that Fetch is worth its system calls.
func Cold() bool {
	now := int64(time.Since(started))
	if last := waits.sampledAt.Load(); now-last > int64(sampleEvery) && waits.sampledAt.CompareAndSwap(last, now) {
		var usage unix.Rusage
		if unix.Getrusage(unix.RUSAGE_SELF, &usage) == nil {
			faults := int64(usage.Majflt) //nolint:unconvert // the field has 32 bits on some processors
			waits.coldUntil.Store(extendCold(waits.coldUntil.Load(), now, faults-waits.faults.Swap(faults)))
		}
	}
	return now < waits.coldUntil.Load()
}

// extendCold returns the time until which the process is cold after further page faults. A few faults, as for the program's
// own pages, count only briefly, because Fetch slows down lookups of rows that are in memory.
func extendCold(until, now, faults int64) int64 {
	return min(max(until, now)+faults*int64(coldPerWait), now+int64(longestCold))
}

var pageBytes = uintptr(os.Getpagesize())

// Fetch starts to read the n bytes at each address, so that the waits for the disk overlap.
func Fetch(addresses []unsafe.Pointer, n int) {
	for _, p := range addresses {
		first := uintptr(p) &^ (pageBytes - 1)
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, first, uintptr(p)+uintptr(n)-first, unix.MADV_WILLNEED) // only a hint
	}
}
