package rows

import (
	"math/bits"
	"sync"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow/memory"
)

// poolAllocator is a memory.Allocator that reuses freed buffers without clearing them. Capacities are powers of two.
type poolAllocator struct{ free [bits.UintSize]sync.Pool }

// Reused is an allocator that reuses freed memory without clearing it. Values read from its arrays, including strings,
// must not be kept after the arrays are released.
var Reused memory.Allocator = new(poolAllocator)

// minPooled is the smallest capacity of a pooled buffer. It keeps buffers aligned to 64 bytes.
const minPooled = 64

// Allocate implements memory.Allocator.
func (p *poolAllocator) Allocate(size int) []byte {
	class := bits.Len(uint(max(size, minPooled) - 1))
	if first, ok := p.free[class].Get().(*byte); ok {
		return unsafe.Slice(first, 1<<class)[:size]
	}
	return make([]byte, size, 1<<class)
}

// Reallocate implements memory.Allocator.
func (p *poolAllocator) Reallocate(size int, b []byte) []byte {
	if size <= cap(b) {
		return b[:size]
	}
	larger := p.Allocate(size)
	copy(larger, b)
	p.Free(b)
	return larger
}

// Free implements memory.Allocator.
func (p *poolAllocator) Free(b []byte) { p.free[bits.Len(uint(cap(b)-1))].Put(unsafe.SliceData(b)) }
