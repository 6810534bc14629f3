package rows

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// ArrayBuffers holds the buffers of a flat array while a decoder writes into them. Arrow's builders would take several calls per value.
// Buffer 0 is the validity bitmap, buffer 1 has the values or the offsets of texts, and buffer 2 has the texts.
type ArrayBuffers struct {
	Mem     memory.Allocator
	buffers [3]*memory.Buffer
}

// Reserve returns buffer i with a length of at least size bytes. The buffer keeps its contents, and added bytes are undefined.
func (a *ArrayBuffers) Reserve(i, size int) []byte {
	if a.buffers[i] == nil {
		a.buffers[i] = memory.NewResizableBuffer(a.Mem)
	}
	a.buffers[i].Reserve(size)
	b := a.buffers[i].Buf()
	return b[:len(b):len(b)]
}

// TakeArray returns an array of n values that takes over the buffers. sizes has the number of used bytes for each buffer of type t.
func (a *ArrayBuffers) TakeArray(t arrow.DataType, n, nulls int, sizes ...int) arrow.Array {
	defer a.Release()
	for i, size := range sizes {
		a.Reserve(i, size)
		a.buffers[i].ResizeNoShrink(size)
	}
	data := array.NewData(t, n, append([]*memory.Buffer(nil), a.buffers[:len(sizes)]...), nil, nulls, 0)
	defer data.Release()
	return array.MakeFromData(data)
}

// Release frees the buffers. Reserve then allocates new ones.
func (a *ArrayBuffers) Release() {
	for i, b := range a.buffers {
		if b != nil {
			b.Release()
			a.buffers[i] = nil
		}
	}
}
