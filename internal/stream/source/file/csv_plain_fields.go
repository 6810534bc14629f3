package file

import (
	"bytes"
	"encoding/binary"
	"slices"
	"unsafe"
)

// This file has the loops that read most fields of a CSV file. Each reads one column, and stops at the first field that it does not know.
// It returns the number of fields before that one, and a bit for each of them that is not empty. Checks of bounds would
// double the instructions, so the loops use pointers.

// copiedBytes is the number of bytes of a text that are copied at once, whatever its length.
const copiedBytes = 16

// fieldCursor locates the fields of one column.
type fieldCursor struct {
	text   unsafe.Pointer // has textSlack readable bytes after the last field
	seps   unsafe.Pointer // the position of the separator before the first field, followed by that of the one after it
	stride uintptr        // bytes between the positions for two fields
}

// newFieldCursor returns a cursor for n fields of text. Field i lies between the separators i*stride and i*stride+1.
func newFieldCursor(text []byte, seps []int32, stride, n int) fieldCursor {
	_ = text[:int(seps[(n-1)*stride+1])+textSlack]
	return fieldCursor{unsafe.Pointer(&text[0]), unsafe.Pointer(&seps[0]), 4 * uintptr(stride)}
}

// at returns the start and the length of the field whose separators are at an offset, which is a multiple of f.stride.
func (f fieldCursor) at(offset uintptr) (from unsafe.Pointer, size int) {
	around := (*[2]int32)(unsafe.Add(f.seps, offset))
	start := int(around[0]) + 1
	return unsafe.Add(f.text, start), int(around[1]) - start
}

// copyPlainTexts appends up to len(ends) texts to dst, within its capacity. It stops at a text that has a special byte at either end.
// The byte before the first field must be readable.
func copyPlainTexts(dst *[]byte, ends []int32, f fieldCursor, special *[256]uint8) (done int, valid uint64) {
	out, at, limit := unsafe.Pointer(unsafe.SliceData(*dst)), len(*dst), cap(*dst)-copiedBytes
	for offset := uintptr(0); uint(done) < uint(len(ends)); done, offset = done+1, offset+f.stride {
		from, size := f.at(offset)
		if special[*(*byte)(from)]|special[*(*byte)(unsafe.Add(from, size-1))] != 0 || at+size > limit {
			break
		}
		*(*[copiedBytes]byte)(unsafe.Add(out, at)) = *(*[copiedBytes]byte)(from)
		for k := copiedBytes; k < size; k += copiedBytes {
			*(*[copiedBytes]byte)(unsafe.Add(out, at+k)) = *(*[copiedBytes]byte)(unsafe.Add(from, k))
		}
		at += size
		ends[done] = int32(at)
		valid = valid>>1 | uint64(-size)&(1<<63)
	}
	*dst = (*dst)[:at]
	return done, valid >> (64 - done)
}

// copyQuotedTexts is copyPlainTexts for fields that are empty or in quotes, as R and Arrow write them. It stops at a text with a quote inside.
func copyQuotedTexts(dst *[]byte, ends []int32, f fieldCursor) (done int, valid uint64) {
	out, start, limit := unsafe.Pointer(unsafe.SliceData(*dst)), len(*dst), cap(*dst)-copiedBytes
	at := start
	for offset := uintptr(0); uint(done) < uint(len(ends)); done, offset = done+1, offset+f.stride {
		from, size := f.at(offset)
		if size > 0 {
			if size < 2 || *(*byte)(from) != '"' || *(*byte)(unsafe.Add(from, size-1)) != '"' || at+size > limit {
				break
			}
			size -= 2
			for k := 0; k < size; k += copiedBytes {
				*(*[copiedBytes]byte)(unsafe.Add(out, at+k)) = *(*[copiedBytes]byte)(unsafe.Add(from, 1+k))
			}
		}
		at += size
		ends[done] = int32(at)
		valid |= uint64(-size) >> 63 << (done & 63)
	}
	if quote := bytes.IndexByte((*dst)[start:at], '"'); quote >= 0 {
		done, _ = slices.BinarySearch(ends[:done], int32(start+quote+1))
		at, valid = start, valid&(1<<done-1)
		if done > 0 {
			at = int(ends[done-1])
		}
	}
	*dst = (*dst)[:at]
	return done, valid
}

// shortIntegers describes the whole numbers with each count of digits.
var shortIntegers = [9]struct {
	shift uint64 // factor that moves the digits to the end of a word
	least uint64 // smallest number without a leading zero
}{{0, 0}, {1 << 56, 0}, {1 << 48, 1e1}, {1 << 40, 1e2}, {1 << 32, 1e3}, {1 << 24, 1e4}, {1 << 16, 1e5}, {1 << 8, 1e6}, {1, 1e7}}

// parseShortIntegers parses up to len(dst) numbers of at most eight digits, without a sign or a leading zero. An empty field gives 0.
func parseShortIntegers(dst []int64, f fieldCursor) (done int, valid uint64) {
	const ones = 0x0101010101010101
	for offset := uintptr(0); uint(done) < uint(len(dst)); done, offset = done+1, offset+f.stride {
		from, size := f.at(offset)
		if uint(size) >= uint(len(shortIntegers)) {
			break
		}
		kind := &shortIntegers[size]
		digits := (binary.LittleEndian.Uint64((*[8]byte)(from)[:]) ^ '0'*ones) * kind.shift
		pairs := (digits * (10<<8 + 1) >> 8) & 0x00ff00ff00ff00ff
		fours := (pairs * (100<<16 + 1) >> 16) & 0x0000ffff0000ffff
		value := fours * (10000<<32 + 1) >> 32
		if (digits+0x76*ones|digits)&(0x80*ones) != 0 || value < kind.least {
			break
		}
		dst[done] = int64(value)
		valid = valid>>1 | uint64(-size)&(1<<63)
	}
	return done, valid >> (64 - done)
}
