package hugepage

import (
	"syscall"
	"unsafe"
)

// # Huge pages
//
// In a table of 20 million rows, nearly every access misses the TLB. A random read took 120 ns with 4 KiB pages and 56 ns with 2 MiB pages.
// internal/system/hugepage therefore asks Linux for huge pages (madvise) for full-size chunks and index segments.
//
// Rejected:
//   - Memory outside the heap. Snapshots, handovers and restores share chunks, and the garbage collector frees them at the right time.
//   - Larger, aligned chunks. Each of a table's 64 shards has one partly filled chunk.
//   - MADV_COLLAPSE. It copies the memory, and overrides an administrator who disabled huge pages. Training was no faster with it.
//
// Limits. A virtual machine whose host uses small pages may gain nothing. A chunk in memory that the heap has used before keeps its small
// pages. About one new row in 15,000 waits for a new page, for up to 3 ms. Memory of a finished job keeps the hint, so the kernel may bring
// back a whole page that Go has partly released.

// bytes is the size of a huge page on amd64, and on arm64 with 4 KiB base pages.
const bytes = 2 << 20

// Advise requests huge pages for s, which must be newly allocated, because Linux chooses the page size at the first
// write. The request takes effect only if /sys/kernel/mm/transparent_hugepage/enabled is madvise or always; s works
// either way.
//
// The range is rounded outwards to whole huge pages, so it can include neighbouring objects. Go's heap grows in
// multiples of huge pages, so that memory also belongs to Go.
func Advise[T any](s []T) {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(s)))
	first := at &^ (bytes - 1)
	last := (at + uintptr(cap(s))*unsafe.Sizeof(*new(T)) + bytes - 1) &^ (bytes - 1)
	// The call is only a hint, so the error from a kernel without huge pages is ignored.
	_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, first, last-first, syscall.MADV_HUGEPAGE)
}
