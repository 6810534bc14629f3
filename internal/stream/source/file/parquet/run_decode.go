package parquet

import (
	"encoding/binary"
	"errors"
	"math"
)

var (
	errPageEndsEarly = errors.New("a page has fewer values than its header says")
	errOutOfRange    = errors.New("a page has a definition level or a dictionary index that is out of range")
)

// runDecoder reads Parquet's hybrid of run-length encoding and bit packing, which holds definition levels and dictionary indexes.
type runDecoder struct {
	rest  []byte // the runs after the current one; it has pageSlack bytes of spare capacity
	width uint   // number of bits per value, at most 32

	left     int    // number of values that the current run still has
	packed   []byte // the bits of the current run and the bytes after them; nil if the run repeats one value
	bit      uint   // position of the next value in packed
	repeated uint64
}

// take consumes between 1 and most values of one run, and returns their number. It returns 0 if the runs have ended or are malformed.
func (d *runDecoder) take(most int) int {
	for d.left == 0 {
		header, size := binary.Uvarint(d.rest)
		if size <= 0 || header>>1 > math.MaxInt32 {
			return 0
		}
		body, count := d.rest[size:], int(header>>1)
		if header&1 == 1 {
			d.packed, d.bit, d.left, size = body[:cap(body)], 0, 8*count, count*int(d.width)
			if size > len(body) { // some writers do not pad the last group of eight values
				d.left, size = 8*len(body)/int(d.width), len(body)
			}
		} else {
			size = int(d.width+7) / 8
			if size > len(body) {
				return 0
			}
			d.packed, d.left, d.repeated = nil, count, binary.LittleEndian.Uint64(body[:8])&(1<<(8*size)-1)
		}
		d.rest = body[size:]
	}
	n := min(d.left, most)
	d.left -= n
	return n
}

// readBits adds n values of one bit each to a cleared bitmap, from position at on.
func (d *runDecoder) readBits(bitmap []uint64, at, n int) error {
	for end := at + n; at < end; at += n {
		n = d.take(min(end-at, 56, 64-at&63))
		word := -d.repeated
		switch {
		case n == 0:
			return errPageEndsEarly
		case d.packed != nil:
			word = binary.LittleEndian.Uint64(d.packed[d.bit>>3:]) >> (d.bit & 7)
			d.bit += uint(n)
		case d.repeated > 1:
			return errOutOfRange
		}
		bitmap[at>>6] |= word & (1<<(n&63) - 1) << (at & 63)
	}
	return nil
}

// lookUp fills dst with the entries of dictionary that the next values select.
func (d *runDecoder) lookUp(dst, dictionary []uint64) error {
	for len(dst) > 0 {
		run := dst[:d.take(len(dst))]
		switch {
		case len(run) == 0:
			return errPageEndsEarly
		case d.packed != nil:
			if !lookUpPacked(run, dictionary, d.packed, d.bit, d.width) {
				return errOutOfRange
			}
			d.bit += d.width * uint(len(run))
		case d.repeated >= uint64(len(dictionary)):
			return errOutOfRange
		default:
			for i := range run {
				run[i] = dictionary[d.repeated]
			}
		}
		dst = dst[len(run):]
	}
	return nil
}

// lookUpPacked is lookUp for one run of packed indexes. It reports whether all are in range.
func lookUpPacked(dst, dictionary []uint64, packed []byte, bit, width uint) bool {
	mask := uint64(1)<<width - 1
	for i := range dst {
		index := binary.LittleEndian.Uint64(packed[bit>>3:bit>>3+8]) >> (bit & 7) & mask
		if index >= uint64(len(dictionary)) {
			return false
		}
		dst[i] = dictionary[index]
		bit += width
	}
	return true
}
