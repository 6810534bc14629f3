package ps

import (
	"encoding/binary"
	"math"
	"slices"
	"unsafe"
)

// number lists the types that are sent as raw little-endian bytes.
type number interface{ uint64 | float32 }

// native is true if this machine is little-endian, like the wire format.
var native = binary.NativeEndian.Uint16([]byte{1, 0}) == 1

func size[T number]() int {
	var v T
	return int(unsafe.Sizeof(v))
}

// whole reports whether len(b) is a multiple of the size of T.
func whole[T number](b []byte) bool { return len(b)%size[T]() == 0 }

// rawOf returns v as little-endian bytes. The result aliases v if possible, so it is read-only and valid only while v
// is unchanged.
func rawOf[T number](v []T) []byte {
	if native {
		return bytesOf(v)
	}
	return encode(v)
}

// valuesOf decodes b and takes ownership of it: the result aliases b if possible. len(b) must be a multiple of the size
// of T.
func valuesOf[T number](b []byte) []T {
	// Allocations are aligned, but b may be an unaligned part of a larger buffer.
	if p := unsafe.Pointer(unsafe.SliceData(b)); native && uintptr(p)%uintptr(size[T]()) == 0 {
		return unsafe.Slice((*T)(p), len(b)/size[T]())
	}
	return copyValues[T](nil, b)
}

// copyValues returns a copy of the values encoded in b, reusing dst if it is large enough. len(b) must be a multiple of
// the size of T.
func copyValues[T number](dst []T, b []byte) []T {
	n := len(b) / size[T]()
	dst = slices.Grow(dst[:0], n)[:n]
	if native {
		copy(bytesOf(dst), b)
	} else {
		decode(dst, b)
	}
	return dst
}

// resized returns s with length n, keeping its existing elements.
func resized[T any](s []T, n int) []T {
	s = s[:min(n, cap(s))]
	return append(s, make([]T, n-len(s))...)
}

// bytesOf returns a byte slice that aliases v.
func bytesOf[T number](v []T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(v))), len(v)*size[T]())
}

// encode and decode define the little-endian wire format, independently of the machine's byte order.
func encode[T number](v []T) []byte {
	b := make([]byte, 0, len(v)*size[T]())
	switch v := any(v).(type) {
	case []uint64:
		for _, x := range v {
			b = binary.LittleEndian.AppendUint64(b, x)
		}
	case []float32:
		for _, x := range v {
			b = binary.LittleEndian.AppendUint32(b, math.Float32bits(x))
		}
	}
	return b
}

func decode[T number](dst []T, b []byte) {
	switch dst := any(dst).(type) {
	case []uint64:
		for i := range dst {
			dst[i] = binary.LittleEndian.Uint64(b[8*i:])
		}
	case []float32:
		for i := range dst {
			dst[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[4*i:]))
		}
	}
}
