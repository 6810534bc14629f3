package jsonread

import (
	"encoding/binary"
	"math/bits"
	"unicode/utf8"
)

// This file reads runs of simple array elements in one loop, which is several times as fast as a callback for each. A
// run begins after an element, consumes each following element with its comma, and stops before the first one that is
// not simple. The caller continues from there with the general methods, so runs never report an error.

// maxRunDigits is the maximum number of digits of an integer in a run. Such a number always fits an int64.
const maxRunDigits = 18

// AppendConsecutiveInts appends to dst the run of integers in [lo, hi] that follows an array element. It stops when dst reaches
// its capacity.
func (r *Reader) AppendConsecutiveInts(dst []int64, lo, hi int64) []int64 {
	data := r.data
	for len(dst) < cap(dst) {
		start := indexAfterComma(data, r.pos)
		if start < 0 {
			break
		}
		x, end := parseFewDigitInt(data, start)
		if end < 0 || x < lo || x > hi {
			break
		}
		dst, r.pos = append(dst, x), end
	}
	return dst
}

// AppendConsecutiveTexts reads the run of ASCII strings without escapes that follows an array element. It appends their contents
// to text and their end offsets to ends, and stops when ends reaches its capacity. The caller checks that the length of
// text still fits an int32.
func (r *Reader) AppendConsecutiveTexts(text []byte, ends []int32) ([]byte, []int32) {
	data := r.data
	for len(ends) < cap(ends) {
		start := indexAfterComma(data, r.pos)
		if start < 0 || data[start] != '"' {
			break
		}
		end := endOfUnescapedASCII(data, start+1)
		if end == len(data) || data[end] != '"' {
			break
		}
		text = append(text, data[start+1:end]...)
		ends, r.pos = append(ends, int32(len(text))), end+1
	}
	return text, ends
}

// skipPlainIntsAndStrings consumes the run of simple integers and strings, in any mixture, that follows an array element.
func (r *Reader) skipPlainIntsAndStrings() {
	data := r.data
	for {
		start := indexAfterComma(data, r.pos)
		if start < 0 {
			return
		}
		var end int
		if data[start] == '"' {
			if end = endOfUnescapedASCII(data, start+1) + 1; end > len(data) || data[end-1] != '"' {
				return
			}
		} else if _, end = parseFewDigitInt(data, start); end < 0 {
			return
		}
		r.pos = end
	}
}

// indexAfterComma expects a comma at pos, optionally followed by one space, and returns the position of the next byte. It
// returns -1 if there is no comma or the input is about to end.
func indexAfterComma(data []byte, pos int) int {
	if pos+2 >= len(data) || data[pos] != ',' {
		return -1
	}
	if data[pos+1] == ' ' {
		return pos + 2
	}
	return pos + 1
}

// parseFewDigitInt reads an integer of at most maxRunDigits digits at pos. end is -1 if anything else is there.
func parseFewDigitInt(data []byte, pos int) (x int64, end int) {
	negative := data[pos] == '-'
	if negative {
		pos++
	}
	for end = pos; end < len(data) && data[end]-'0' <= 9; end++ {
		x = 10*x + int64(data[end]-'0')
	}
	digits := end - pos
	if digits == 0 || digits > maxRunDigits || digits > 1 && data[pos] == '0' || end == len(data) || data[end] == '.' || data[end]|0x20 == 'e' {
		return 0, -1
	}
	if negative {
		x = -x
	}
	return x, end
}

// endOfUnescapedASCII returns the position of the first quote, backslash, control character or non-ASCII byte from pos on, or
// len(data).
func endOfUnescapedASCII(data []byte, pos int) int {
	const ones, high = 0x0101010101010101, 0x8080808080808080
	for ; pos+8 <= len(data); pos += 8 {
		// Test eight bytes at once. A byte's high bit ends up set if the byte is special. Borrows corrupt only the
		// bytes after the first special one.
		w := binary.LittleEndian.Uint64(data[pos:])
		if found := (w | (w - ones*' ') | ((w ^ ones*'"') - ones) | ((w ^ ones*'\\') - ones)) & high; found != 0 {
			return pos + bits.TrailingZeros64(found)/8
		}
	}
	for pos < len(data) && data[pos] != '"' && data[pos] != '\\' && data[pos] >= ' ' && data[pos] < utf8.RuneSelf {
		pos++
	}
	return pos
}
