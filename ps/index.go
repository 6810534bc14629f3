package ps

import (
	"math/bits"
	"sync"
	"unsafe"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/hugepage"
	"github.com/tidemill/tidemill/internal/kernel"
)

// lineSlots is how many entries a line of an index has.
const lineSlots = kernel.LineSlots

// line is one cache line of an index: twelve entries, each a tag of the id's hash and the number
// of its row, so that a look-up touches one line here and then the row.
//
// The upper half of Tags[1] counts the rows that found this line full on their way to a later one: at 0 a look-up
// ends here.
type line kernel.Line

func (l *line) match(tag uint8) (lo, hi uint64) { return (*kernel.Line)(l).Match(tag) }

// passed returns how many rows found the line full.
func (l *line) passed() uint32 { return uint32(l.Tags[1] >> 32) }

func (l *line) set(entry int, tag uint8, row uint32) {
	shift := entry & 7 * 8
	l.Tags[entry>>3] = l.Tags[entry>>3]&^(uint64(0xff)<<shift) | uint64(tag)<<shift
	l.Rows[entry] = row
}

func (l *line) tag(entry int) uint8 { return uint8(l.Tags[entry>>3] >> (entry & 7 * 8)) }

// place puts a row into the first free entry; false when there is none.
func (l *line) place(tag uint8, row uint32) bool {
	lo, hi := l.match(0)
	switch {
	case lo != 0:
		l.set(bits.TrailingZeros64(lo)>>3, tag, row)
	case hi != 0:
		l.set(8+bits.TrailingZeros64(hi)>>3, tag, row)
	default:
		return false
	}
	return true
}

// A segment holds at most segmentLines lines, unless ids were chosen to fall into one; it is
// all that ever moves at a time.
const segmentLines = 1024

// crowded reports whether a segment of m lines with n rows needs more lines before it takes
// another row: with more than seven of eight entries in use, too many look-ups need a second line.
func crowded(m int, n int32) bool { return int(n)*8 >= m*lineSlots*7 }

// linesOf and asLines turn a place in the directory of an index into the lines of its segment, and back.
func linesOf(l *kernel.Lines) []line { return unsafe.Slice((*line)(l.First), l.N) }

func asLines(in []line, segment uint32) kernel.Lines {
	return kernel.Lines{First: (*kernel.Line)(&in[0]), N: uint32(len(in)), Number: segment}
}

// segment is one of the small hash tables that an index consists of: those rows whose hashes
// agree in the lowest depth bits.
type segment struct {
	n     int32
	depth uint8
	low   uint32 // those bits
}

// index finds the number of a row by its id. It holds no ids: whoever looks up compares the id
// in the row's cell.
//
// It is a directory of segments (extendible hashing). A segment that is full gets twice the lines,
// or, once it is large, splits in two with as many each. So what an insertion moves is bounded,
// however many rows there are, a row moves once for each time that the table doubles, and the garbage
// collector sees a pointer for every few thousand rows.
type index struct {
	dir      []kernel.Lines // 1<<depth, by segment number
	depth    uint8
	segments []segment
	most     int // entries that one insertion has moved at most
}

func newIndex() index {
	return index{dir: []kernel.Lines{asLines(make([]line, 1), 0)}, segments: make([]segment, 1)}
}

// reserve makes room for n rows in an index that has none, so that they come in without moving
// each other.
func (x *index) reserve(n int) {
	per := int32(min(n, 1<<31-1))
	depth := uint8(0)
	for room(per) > segmentLines {
		per /= 2
		depth++
	}
	*x = index{dir: make([]kernel.Lines, 1<<depth), depth: depth, segments: make([]segment, 1<<depth), most: x.most}
	for i := range x.segments {
		x.segments[i] = segment{depth: depth, low: uint32(i)}
		x.dir[i] = asLines(make([]line, room(per)), uint32(i))
	}
}

// Of the hash of an id, tidemill.Mix, the upper bits choose the shard, those below tell the tag
// and the lower half the segment, by its lowest bits, and the line, by its highest.

func tagOf(hash uint64) uint8 { return kernel.TagOf(hash) }

// at returns the lines where a hash is looked up, and which of them first.
func (x *index) at(hash uint64) (in []line, first int) {
	in = linesOf(&x.dir[hash&uint64(len(x.dir)-1)])
	return in, startOf(in, hash)
}

func startOf(in []line, hash uint64) int { return kernel.StartOf(hash, len(in)) }

// find returns the row whose cell has the id, or -1. hash is the id's.
func (x *index) find(c *cells, id, hash uint64) int {
	in, i := x.at(hash)
	tag := tagOf(hash)
	for range in {
		l := &in[i]
		lo, hi := l.match(tag)
		for ; lo != 0; lo &= lo - 1 {
			if row := l.Rows[bits.TrailingZeros64(lo)>>3]; c.id(int(row)) == id {
				return int(row)
			}
		}
		for ; hi != 0; hi &= hi - 1 {
			if row := l.Rows[8+bits.TrailingZeros64(hi)>>3]; c.id(int(row)) == id {
				return int(row)
			}
		}
		if l.passed() == 0 {
			return -1
		}
		if i++; i == len(in) {
			i = 0
		}
	}
	return -1
}

// insert adds a row whose id is not in the index.
func (x *index) insert(c *cells, hash uint64, row int) {
	d := &x.dir[hash&uint64(len(x.dir)-1)]
	if s := &x.segments[d.Number]; crowded(int(d.N), s.n) {
		x.grow(c, d.Number)
		d = &x.dir[hash&uint64(len(x.dir)-1)]
	}
	x.segments[d.Number].n++
	put(linesOf(d), hash, uint32(row))
}

// put places a row in lines that have a free entry.
func put(in []line, hash uint64, row uint32) {
	tag := tagOf(hash)
	for i := startOf(in, hash); ; {
		if in[i].place(tag, row) {
			return
		}
		in[i].Tags[1] += 1 << 32
		if i++; i == len(in) {
			i = 0
		}
	}
}

// remove takes a row out. It must be there.
func (x *index) remove(hash uint64, row int) {
	d := &x.dir[hash&uint64(len(x.dir)-1)]
	x.segments[d.Number].n--
	tag, in := tagOf(hash), linesOf(d)
	for i := startOf(in, hash); ; {
		l := &in[i]
		for e := range lineSlots {
			if l.Rows[e] == uint32(row) && l.tag(e) == tag {
				l.set(e, 0, 0)
				return
			}
		}
		l.Tags[1] -= 1 << 32
		if i++; i == len(in) {
			i = 0
		}
	}
}

// grow gives a crowded segment twice the lines, or splits it.
func (x *index) grow(c *cells, number uint32) {
	s := &x.segments[number]
	old := linesOf(&x.dir[s.low])
	moved, _ := movings.Get().(*moving)
	defer movings.Put(moved)
	rows, hashes := moved.collect(c, old)
	x.most = max(x.most, len(rows))
	m := 2 * len(old)
	// Halves of rows that agree in many more bits would not be halves: rows that were made to
	// fall into one segment stay in one.
	if m <= segmentLines || int(s.depth) >= bits.Len(uint(c.n/segmentLines))+4 {
		in := make([]line, m)
		for i, row := range rows {
			put(in, hashes[i], row)
		}
		x.point(number, in)
		return
	}
	if s.depth == x.depth {
		x.dir = append(x.dir, x.dir...)
		x.depth++
	}
	bit := uint32(1) << s.depth
	s.depth++
	other := segment{depth: s.depth, low: s.low | bit}
	s.n = 0
	for _, h := range hashes {
		if uint32(h)&bit == 0 {
			s.n++
		} else {
			other.n++
		}
	}
	x.segments = append(x.segments, other)
	s = &x.segments[number]
	pair := [2][]line{make([]line, max(segmentLines, room(s.n))), make([]line, max(segmentLines, room(other.n)))}
	hugepage.Advise(pair[0])
	hugepage.Advise(pair[1])
	for i, row := range rows {
		half := 0
		if uint32(hashes[i])&bit != 0 {
			half = 1
		}
		put(pair[half], hashes[i], row)
	}
	x.point(number, pair[0])
	x.point(uint32(len(x.segments)-1), pair[1])
}

// room returns how many lines n rows get: a fifth more than would be crowded.
func room(n int32) int { return int(n)*10/(lineSlots*7) + 1 }

// moving holds the rows of a segment while it grows.
type moving struct {
	rows   []uint32
	hashes []uint64
}

var movings = sync.Pool{New: func() any { return new(moving) }}

// collect returns the rows of lines and the hashes of their ids, in the memory of m.
func (m *moving) collect(c *cells, in []line) (rows []uint32, hashes []uint64) {
	rows, hashes = m.rows[:0], m.hashes[:0]
	for i := range in {
		l := &in[i]
		for e := range lineSlots {
			if l.tag(e) != 0 {
				rows = append(rows, l.Rows[e])
			}
		}
	}
	// The ids lie anywhere in memory.
	var cell [blockRows]unsafe.Pointer
	for from := 0; from < len(rows); from += blockRows {
		part := rows[from:min(len(rows), from+blockRows)]
		for i, row := range part {
			cell[i] = c.address(int(row))
		}
		kernel.Prefetch(cell[:len(part)], 1)
		for _, row := range part {
			hashes = append(hashes, tidemill.Mix(c.id(int(row))))
		}
	}
	m.rows, m.hashes = rows, hashes
	return rows, hashes
}

// point makes in the lines of a segment.
func (x *index) point(number uint32, in []line) {
	s := &x.segments[number]
	for i := int(s.low); i < len(x.dir); i += 1 << s.depth {
		x.dir[i] = asLines(in, number)
	}
}
