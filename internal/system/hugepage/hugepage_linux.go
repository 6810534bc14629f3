package hugepage

import (
	"syscall"
	"unsafe"
)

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
