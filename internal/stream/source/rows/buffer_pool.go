package rows

import (
	"math/bits"
	"sync"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow/memory"
)

// poolAllocator is a memory.Allocator that reuses freed buffers without clearing them.
type poolAllocator struct {
	free [classesPerDoubling * bits.UintSize]sync.Pool // indexed by size class
}

// Reused is an allocator that reuses freed memory without clearing it. Values read from its arrays, including strings,
// must not be kept after the arrays are released. Arrow's library takes new memory for zeros, so it must get Cleared instead.
var Reused memory.Allocator = new(poolAllocator)

// Cleared is like Reused, but returns zeros.
var Cleared memory.Allocator = clearingAllocator{Reused}

// Uncleared returns mem for a caller that overwrites all that it allocates.
func Uncleared(mem memory.Allocator) memory.Allocator {
	if c, ok := mem.(clearingAllocator); ok {
		return c.Allocator
	}
	return mem
}

type clearingAllocator struct{ memory.Allocator }

// Allocate implements memory.Allocator.
func (a clearingAllocator) Allocate(size int) []byte {
	b := a.Allocator.Allocate(size)
	clear(b)
	return b
}

// Reallocate implements memory.Allocator.
func (a clearingAllocator) Reallocate(size int, b []byte) []byte {
	resized := a.Allocator.Reallocate(size, b)
	clear(resized[min(len(b), size):])
	return resized
}

const (
	// minPooled divides the capacity of every pooled buffer. It keeps buffers aligned to 64 bytes.
	minPooled = 64
	// classesPerDoubling limits the unused part of a large buffer to an eighth of its size.
	classesPerDoubling = 8
)

// sizeClass returns the number of the smallest size class that holds size bytes, and the capacity of its buffers.
func sizeClass(size int) (class, capacity int) {
	last := max(size, 1) - 1
	doublings := bits.Len(uint(last / (2 * classesPerDoubling * minPooled)))
	step := minPooled << doublings
	return doublings*classesPerDoubling + last/step, (last/step + 1) * step
}

// Allocate implements memory.Allocator.
func (p *poolAllocator) Allocate(size int) []byte {
	class, capacity := sizeClass(size)
	if first, ok := p.free[class].Get().(*byte); ok {
		return unsafe.Slice(first, capacity)[:size]
	}
	return make([]byte, size, capacity)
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
func (p *poolAllocator) Free(b []byte) {
	if cap(b) == 0 { // a resizable buffer that has stayed empty
		return
	}
	if poisonFreed {
		for i := range b {
			b[i] = 0xdb
		}
	}
	class, _ := sizeClass(cap(b))
	p.free[class].Put(unsafe.SliceData(b))
}
