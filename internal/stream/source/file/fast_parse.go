package file

import (
	"encoding/binary"

	"github.com/apache/arrow-go/v18/arrow"
)

// This file has fast paths for the most common machine formats of values. They give the same results as the general
// parsers.

// parseIntFast parses an integer of up to 18 digits without leading zeros.
func parseIntFast(b []byte) (v int64, ok bool) {
	minus := len(b) > 0 && b[0] == '-'
	if minus {
		b = b[1:]
	}
	if len(b) == 0 || len(b) > 18 || b[0] == '0' && len(b) > 1 {
		return 0, false
	}
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		v = 10*v + int64(c-'0')
	}
	if minus {
		v = -v
	}
	return v, true
}

var tens = [...]float64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15}

// parseFloatFast parses a number of up to 15 digits with an optional decimal point. Both the digits and the power of ten
// are exact in a float64, so their quotient is correctly rounded.
func parseFloatFast(b []byte) (v float64, ok bool) {
	minus := len(b) > 0 && b[0] == '-'
	if minus {
		b = b[1:]
	}
	point, digits := len(b), int64(0)
	for i, c := range b {
		switch {
		case c >= '0' && c <= '9':
			digits = 10*digits + int64(c-'0')
		case c == '.' && point == len(b):
			point = i
		default:
			return 0, false
		}
	}
	if len(b) == 0 || len(b) > 16 || len(b) == 16 && point == len(b) || len(b) == 1 && point == 0 {
		return 0, false
	}
	v = float64(digits)
	if point < len(b) {
		v /= tens[len(b)-point-1]
	}
	if minus {
		v = -v
	}
	return v, true
}

// parseTimestampFast parses 2006-01-02T15:04:05.123Z as a Unix time in units of which a second has per. It also accepts a space for
// the T, and a missing fraction or Z. It refuses a fraction that is finer than the unit.
func parseTimestampFast(b []byte, per int64) (v int64, ok bool) {
	if n := len(b); n > 0 && b[n-1] == 'Z' {
		b = b[:n-1]
	}
	if n := len(b); n < 19 || n == 20 || (n > 20 && b[19] != '.') || b[4] != '-' || b[7] != '-' || (b[10] != 'T' && b[10] != ' ') || b[13] != ':' || b[16] != ':' {
		return 0, false
	}
	const ones = 0x0101010101010101
	date := uint64(binary.LittleEndian.Uint32(b)) | uint64(binary.LittleEndian.Uint16(b[5:]))<<32 | uint64(binary.LittleEndian.Uint16(b[8:]))<<48
	date, clock := date^'0'*ones, (binary.LittleEndian.Uint64(b[11:])^'0'*ones)&0xffff00ffff00ffff
	hasOtherBytes := (date+0x76*ones|date|(clock+0x76*ones)|clock)&(0x80*ones) != 0
	date, clock = 10*date+date>>8, 10*clock+clock>>8 // each byte now has the number of two digits that begins there
	y, m, d := 100*int(byte(date))+int(byte(date>>16)), int(byte(date>>32)), int(byte(date>>48))
	h, min, s := int(byte(clock)), int(byte(clock>>24)), int(byte(clock>>48))
	if hasOtherBytes || m < 1 || m > 12 || d < 1 || (d > 28 && d > daysInMonth(y, m)) || h > 23 || min > 59 || s > 59 {
		return 0, false
	}
	if m < 3 { // count years from March, so that the leap day comes last
		y, m = y-1, m+12
	}
	day := 365*y + floorDiv(y, 4) - floorDiv(y, 100) + floorDiv(y, 400) + (153*(m-3)+2)/5 + d - 719_469
	v = int64(day)*86_400 + int64(3600*h+60*min+s)
	for i := 20; i < len(b); i++ {
		if !isDigit(b[i]) || per < 10 {
			return 0, false
		}
		v, per = 10*v+int64(b[i]-'0'), per/10
	}
	return v * per, per > 0
}

// floorDiv returns a/b rounded down. The only negative input is -1, which occurs for January and February of the year 0.
func floorDiv(a, b int) int {
	if a < 0 {
		return -1
	}
	return a / b
}

// unitsPerSecond returns the number of units in a second. It returns 0 for nanoseconds, which cannot represent all years.
func unitsPerSecond(u arrow.TimeUnit) int64 {
	return map[arrow.TimeUnit]int64{arrow.Second: 1, arrow.Millisecond: 1000, arrow.Microsecond: 1_000_000}[u]
}
