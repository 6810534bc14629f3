package ps

import (
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"unsafe"

	"github.com/tidemill/tidemill"
)

// Most words of a page are zero, so pages are packed for the network:
//
//	the number of values | runs
//
// The number is a uvarint. A run has the number of zeros to skip and the number of values that follow, each a
// little-endian uint16, and then those values. All values after the last run are zero. Only +0 counts as zero.

// maxPacked is the largest number of values that the packed tables of one message may hold. Larger ones are sent as
// they are.
const maxPacked = 64 << 20

// packings is a pool of buffers for packed tables.
var packings = sync.Pool{New: func() any { return new([]byte) }}

// encodeTables returns the values of each table as bytes, and the number of tables that it has packed: either the last
// pages tables, or none. The result aliases tables and *buffer.
func encodeTables(tables [][]float32, pages int, buffer *[]byte) (out [][]byte, packed int32) {
	first, total := max(0, len(tables)-pages), 0
	for _, values := range tables[first:] {
		total += len(values)
	}
	if total > maxPacked {
		first = len(tables)
	}
	out, *buffer = make([][]byte, len(tables)), (*buffer)[:0]
	for t, values := range tables {
		if t < first {
			out[t] = toRawBytes(values)
			continue
		}
		from := len(*buffer)
		*buffer = packSparseFloats(*buffer, values)
		out[t] = (*buffer)[from:]
	}
	return out, int32(len(tables) - first)
}

// decodeTables reverses encodeTables. It reuses the buffers of into.
func decodeTables(into [][]float32, tables [][]byte, packed int32) ([][]float32, error) {
	if packed < 0 || int(packed) > len(tables) {
		return into, tidemill.Invalid("%d of %d tables are packed", "count only the message's tables", packed, len(tables))
	}
	into = resizeZeroExtended(into, len(tables))
	room := maxPacked
	for t, b := range tables {
		if t < len(tables)-int(packed) {
			if !isMultipleOfElementSize[float32](b) {
				return into, tidemill.Invalid("table %d: values of %d bytes", "send 4 bytes for each value, little-endian", t, len(b))
			}
			into[t] = copyFromRawBytes(into[t], b)
			continue
		}
		var ok bool
		if into[t], ok = unpackSparseFloats(into[t], b, room); !ok {
			return into, tidemill.Invalid("table %d: the packed values are malformed or too many", "see the comment of package pspb", t)
		}
		room -= len(into[t])
	}
	return into, nil
}

// packSparseFloats appends the packed form of values to dst.
func packSparseFloats(dst []byte, values []float32) []byte {
	words := unsafe.Slice((*uint32)(unsafe.Pointer(unsafe.SliceData(values))), len(values))
	dst = binary.AppendUvarint(dst, uint64(len(words)))
	for at := 0; ; {
		first := at + countLeadingZeroWords(words[at:])
		if first == len(words) {
			return dst
		}
		first = min(first, at+math.MaxUint16)
		end, last := first, min(len(words), first+math.MaxUint16)
		for end < last && (words[end] != 0 || end+1 < last && words[end+1] != 0) { // a single zero is no longer than a new run
			end++
		}
		dst = binary.LittleEndian.AppendUint32(dst, uint32(first-at)|uint32(end-first)<<16)
		dst = append(dst, toRawBytes(values[first:end])...)
		at = end
	}
}

// countLeadingZeroWords returns the number of words before the first that is not zero. It may stop counting after
// math.MaxUint16.
func countLeadingZeroWords(words []uint32) (n int) {
	for ; n+8 <= len(words); n += 8 {
		if w := words[n : n+8 : n+8]; w[0]|w[1]|w[2]|w[3]|w[4]|w[5]|w[6]|w[7] != 0 {
			break
		}
		if n > math.MaxUint16 {
			return n
		}
	}
	for n < len(words) && words[n] == 0 {
		n++
	}
	return n
}

// unpackSparseFloats decodes the output of pack into dst, which it reuses if it is large enough. It reports false if b is malformed
// or has more than most values.
func unpackSparseFloats(dst []float32, b []byte, most int) ([]float32, bool) {
	n, size := binary.Uvarint(b)
	if size <= 0 || n > uint64(most) {
		return dst, false
	}
	dst = slices.Grow(dst[:0], int(n))[:n]
	clear(dst)
	at := 0
	for b = b[size:]; len(b) >= 4; {
		at += int(binary.LittleEndian.Uint16(b))
		count := int(binary.LittleEndian.Uint16(b[2:]))
		if at+count > len(dst) || 4+4*count > len(b) {
			return dst, false
		}
		copyFromRawBytes(dst[at:at:at+count], b[4:4+4*count])
		at, b = at+count, b[4+4*count:]
	}
	return dst, len(b) == 0
}
