package ps

import (
	"encoding/binary"
	"math"
	"slices"
	"unsafe"
)

// rawEncodedNumber lists the types that are sent as raw little-endian bytes.
type rawEncodedNumber interface{ uint64 | float32 }

// native is true if this machine is little-endian, like the wire format.
var native = binary.NativeEndian.Uint16([]byte{1, 0}) == 1

func elementSize[T rawEncodedNumber]() int {
	var v T
	return int(unsafe.Sizeof(v))
}

// isMultipleOfElementSize reports whether len(b) is a multiple of the size of T.
func isMultipleOfElementSize[T rawEncodedNumber](b []byte) bool { return len(b)%elementSize[T]() == 0 }

// toRawBytes returns v as little-endian bytes. The result aliases v if possible, so it is read-only and valid only while v
// is unchanged.
func toRawBytes[T rawEncodedNumber](v []T) []byte {
	if native {
		return aliasAsBytes(v)
	}
	return encodeLittleEndian(v)
}

// fromRawBytes decodes b and takes ownership of it: the result aliases b if possible. len(b) must be a multiple of the size
// of T.
func fromRawBytes[T rawEncodedNumber](b []byte) []T {
	// Allocations are aligned, but b may be an unaligned part of a larger buffer.
	if p := unsafe.Pointer(unsafe.SliceData(b)); native && uintptr(p)%uintptr(elementSize[T]()) == 0 {
		return unsafe.Slice((*T)(p), len(b)/elementSize[T]())
	}
	return copyFromRawBytes[T](nil, b)
}

// copyFromRawBytes returns a copy of the values encoded in b, reusing dst if it is large enough. len(b) must be a multiple of
// the size of T.
func copyFromRawBytes[T rawEncodedNumber](dst []T, b []byte) []T {
	n := len(b) / elementSize[T]()
	dst = slices.Grow(dst[:0], n)[:n]
	if native {
		copy(aliasAsBytes(dst), b)
	} else {
		decodeLittleEndian(dst, b)
	}
	return dst
}

// resizeZeroExtended returns s with length n, keeping its existing elements.
func resizeZeroExtended[T any](s []T, n int) []T {
	s = s[:min(n, cap(s))]
	return append(s, make([]T, n-len(s))...)
}

// aliasAsBytes returns a byte slice that aliases v.
func aliasAsBytes[T rawEncodedNumber](v []T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(v))), len(v)*elementSize[T]())
}

// encodeLittleEndian and decode define the little-endian wire format, independently of the machine's byte order.
func encodeLittleEndian[T rawEncodedNumber](v []T) []byte {
	b := make([]byte, 0, len(v)*elementSize[T]())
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

func decodeLittleEndian[T rawEncodedNumber](dst []T, b []byte) {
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
