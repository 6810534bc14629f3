package lookup

import (
	"cmp"
	"encoding/binary"
	"math"
)

// A row is a table's row in one allocation: its time, a byte of flags, the fields that the flags announce, and its values. A row of
// an aggregate has one float64 in place of the values. checkpoint.go has the layout.
type row string

// Flags of a row.
const (
	flagDeleted   = 1 << iota // the key has no values from this row on
	flagTruncated             // earlier rows of the key were dropped
	flagArrival               // the row has the time at which it was appended
	flagPlace                 // the row has its partition and its write stamp
	flagBarrier               // later rows of the log replace this row, even if their time is earlier
	flagEnd                   // the row has the time from which it is no longer valid
)

const (
	flagsAt    = 8
	headerSize = flagsAt + 1
	placeSize  = 2 + 8
	// timeless is the time of the rows of a table without a time column.
	timeless = math.MinInt64
	// endless is the end of a row that has none.
	endless = math.MaxInt64
)

func (r row) int64At(at int) int64 {
	b := r[at : at+8]
	return int64(b[0]) | int64(b[1])<<8 | int64(b[2])<<16 | int64(b[3])<<24 | int64(b[4])<<32 | int64(b[5])<<40 | int64(b[6])<<48 | int64(b[7])<<56
}

func (r row) time() int64        { return r.int64At(0) }
func (r row) has(flag byte) bool { return r[flagsAt]&flag != 0 }

// arrival returns the time at which the row was appended, or math.MinInt64 if every event may see the row.
func (r row) arrival() int64 {
	if !r.has(flagArrival) {
		return math.MinInt64
	}
	return r.int64At(headerSize)
}

func (r row) placeAt() int {
	if r.has(flagArrival) {
		return headerSize + 8
	}
	return headerSize
}

func (r row) endAt() int {
	if r.has(flagPlace) {
		return r.placeAt() + placeSize
	}
	return r.placeAt()
}

// end returns the time from which the row is no longer valid, or endless.
func (r row) end() int64 {
	if !r.has(flagEnd) {
		return endless
	}
	return r.int64At(r.endAt())
}

func (r row) valuesAt() int {
	if r.has(flagEnd) {
		return r.endAt() + 8
	}
	return r.endAt()
}

func (r row) values() string  { return string(r[r.valuesAt():]) }
func (r row) number() float64 { return math.Float64frombits(uint64(r.int64At(r.valuesAt()))) }

// truncated returns the row with flagTruncated.
func (r row) truncated() row {
	if r.has(flagTruncated) {
		return r
	}
	return r[:flagsAt] + row(rune(r[flagsAt]|flagTruncated)) + r[headerSize:]
}

// compareRows orders the rows of a key. It returns 0 for rows of one time and partition, which keep the order in which they were read.
func compareRows(a, b row) int {
	if c := cmp.Compare(a.time(), b.time()); c != 0 || !a.has(flagPlace) || !b.has(flagPlace) {
		return c
	}
	i, k := a.placeAt(), b.placeAt()
	if a[i:i+2] == b[k:k+2] {
		return 0
	}
	return cmp.Compare(a.int64At(i+2), b.int64At(k+2))
}

// An Origin says where the rows of a batch were in their topic. The zero value is for rows that are added in order, and that every
// event may see.
type Origin struct {
	Partition int
	// Stamps orders the rows of different partitions. It is nil if the topic has one partition.
	Stamps []int64
	// Arrivals holds the append time of each row, or math.MinInt64 for a row that every event may see. It may be nil.
	Arrivals []int64
	// Following is the number of rows that are known to follow the batch in the topic.
	Following int64
}

// appendHeader appends the fields of row i that precede its values.
func (o *Origin) appendHeader(dst []byte, i int, time int64, flags byte) []byte {
	if o.Arrivals != nil && o.Arrivals[i] != math.MinInt64 {
		flags |= flagArrival
	}
	if o.Stamps != nil {
		flags |= flagPlace
	}
	dst = append(binary.LittleEndian.AppendUint64(dst, uint64(time)), flags)
	if flags&flagArrival != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(o.Arrivals[i]))
	}
	if flags&flagPlace != 0 {
		dst = binary.LittleEndian.AppendUint16(dst, uint16(o.Partition))
		dst = binary.LittleEndian.AppendUint64(dst, uint64(o.Stamps[i]))
	}
	return dst
}
