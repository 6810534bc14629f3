package ps

import (
	"math"
	"math/bits"
	"sync"
	"unsafe"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/system/hugepage"
)

// lineSlots is the number of entries in a bucket of the hash index. A bucket fills one cache line.
const lineSlots = kernel.LineSlots

// indexBucket is one cache line of an index. It has twelve entries, each with a tag from the id's hash and a row number. A
// lookup usually reads one line and then the row.
//
// The upper half of Tags[1] counts the rows that overflowed to a later line because this one was full. If the count is
// 0, a lookup ends at this line.
type indexBucket kernel.Line

func (l *indexBucket) match(tag uint8) (lo, hi uint64) { return (*kernel.Line)(l).Match(tag) }

// overflowCount returns the number of rows that overflowed to later buckets because this bucket was full.
func (l *indexBucket) overflowCount() uint32 { return uint32(l.Tags[1] >> 32) }

func (l *indexBucket) set(entry int, tag uint8, row uint32) {
	shift := entry & 7 * 8
	l.Tags[entry>>3] = l.Tags[entry>>3]&^(uint64(0xff)<<shift) | uint64(tag)<<shift
	l.Rows[entry] = row
}

func (l *indexBucket) tag(entry int) uint8 { return uint8(l.Tags[entry>>3] >> (entry & 7 * 8)) }

// firstEntry returns the first entry of a result of match, which must have one. It has no branch, because the CPU cannot predict
// which word holds the entry.
func firstEntry(lo, hi uint64) int {
	inLo := bits.TrailingZeros64(lo) >> 3 // 8 if lo is empty
	return inLo + (inLo>>3)*(bits.TrailingZeros64(hi)>>3)
}

// tryInsert puts a row into the bucket's first free entry. It returns false if the bucket is full.
func (l *indexBucket) tryInsert(tag uint8, row uint32) bool {
	lo, hi := l.match(0)
	if lo|hi == 0 {
		return false
	}
	l.set(firstEntry(lo, hi), tag, row)
	return true
}

// segmentLines is the size, in cache lines, at which a segment of the hash index splits instead of growing, unless the
// ids were crafted to fall into one segment. An insertion moves the entries of at most one segment.
const segmentLines = 1024

// segmentMustGrow reports whether an index segment with m buckets (cache lines) and n rows must grow before it takes another
// row. With more than 7/8 of the entries in use, too many lookups need a second bucket.
func segmentMustGrow(m int, n int32) bool { return int(n)*8 >= m*lineSlots*7 }

// segmentBuckets returns the buckets (cache lines) of the index segment that a directory entry points to. bucketsAsKernelLines is its
// inverse.
func segmentBuckets(l *kernel.Lines) []indexBucket { return unsafe.Slice((*indexBucket)(l.First), l.N) }

func bucketsAsKernelLines(in []indexBucket, segment uint32) kernel.Lines {
	return kernel.Lines{First: (*kernel.Line)(&in[0]), N: uint32(len(in)), Number: segment}
}

// indexSegment is one of the small hash tables that make up an index. It holds the rows whose hashes agree in the lowest
// depth bits.
type indexSegment struct {
	n     int32
	depth uint8
	low   uint32 // the lowest depth bits of the hashes in this segment
}

// rowIndex maps ids to row numbers. It stores no ids; a lookup compares with the id in the row's cell.
//
// The index is a directory of segments (extendible hashing). A full segment doubles its lines or, once it is large,
// splits into two segments of the same size. An insertion therefore moves a bounded number of entries, however large
// the table is. Each entry moves once per doubling of the table, and the garbage collector sees only one pointer per
// few thousand rows.
type rowIndex struct {
	dir      []kernel.Lines // directory of 1<<depth entries, indexed by the lowest bits of the hash
	depth    uint8
	segments []indexSegment
	maxMoved int // largest number of entries that a single insertion has moved
}

func newRowIndex() rowIndex {
	return rowIndex{dir: []kernel.Lines{bucketsAsKernelLines(make([]indexBucket, 1), 0)}, segments: make([]indexSegment, 1)}
}

// reserve sizes an empty index for n rows, so that inserting them moves no entries.
func (x *rowIndex) reserve(n int) {
	per := int32(min(n, 1<<31-1))
	depth := uint8(0)
	for bucketCountFor(per) > segmentLines {
		per /= 2
		depth++
	}
	*x = rowIndex{dir: make([]kernel.Lines, 1<<depth), depth: depth, segments: make([]indexSegment, 1<<depth), maxMoved: x.maxMoved}
	for i := range x.segments {
		x.segments[i] = indexSegment{depth: depth, low: uint32(i)}
		x.dir[i] = bucketsAsKernelLines(make([]indexBucket, bucketCountFor(per)), uint32(i))
	}
}

// hashTag returns the tag of a hash. The bits of an id's hash (tidemill.Mix) are used as follows: the top bits select the
// shard, and the bits below them give the tag. In the lower half, the lowest bits select the segment and the highest
// bits select the line.

func hashTag(hash uint64) uint8 { return kernel.HashFingerprintByte(hash) }

// bucketsForHash returns the buckets (cache lines) of the index segment for a hash, and the index of the first bucket to probe.
func (x *rowIndex) bucketsForHash(hash uint64) (in []indexBucket, first int) {
	in = segmentBuckets(&x.dir[hash&uint64(len(x.dir)-1)])
	return in, firstBucket(in, hash)
}

func firstBucket(in []indexBucket, hash uint64) int { return kernel.HashToCacheLine(hash, len(in)) }

// find returns the row number of id, or -1 if it has no row. hash is the hash of id.
func (x *rowIndex) find(c *rowStore, id, hash uint64) int {
	in, i := x.bucketsForHash(hash)
	tag := hashTag(hash)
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
		if l.overflowCount() == 0 {
			return -1
		}
		if i++; i == len(in) {
			i = 0
		}
	}
	return -1
}

// insert adds a row whose id is not in the index.
func (x *rowIndex) insert(c *rowStore, hash uint64, row int) {
	d := &x.dir[hash&uint64(len(x.dir)-1)]
	if s := &x.segments[d.Number]; segmentMustGrow(int(d.N), s.n) {
		x.grow(c, d.Number)
		d = &x.dir[hash&uint64(len(x.dir)-1)]
	}
	x.segments[d.Number].n++
	insertInBuckets(segmentBuckets(d), hash, uint32(row))
}

// insertInBuckets inserts a row into the buckets of an index segment, which must have a free entry.
func insertInBuckets(in []indexBucket, hash uint64, row uint32) {
	tag := hashTag(hash)
	for i := firstBucket(in, hash); ; {
		if in[i].tryInsert(tag, row) {
			return
		}
		in[i].Tags[1] += 1 << 32
		if i++; i == len(in) {
			i = 0
		}
	}
}

// remove deletes the entry of a row, which must be in the index.
func (x *rowIndex) remove(hash uint64, row int) {
	d := &x.dir[hash&uint64(len(x.dir)-1)]
	x.segments[d.Number].n--
	tag, in := hashTag(hash), segmentBuckets(d)
	for i := firstBucket(in, hash); ; {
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

// grow doubles the number of buckets of an index segment that is too full, or splits the segment.
func (x *rowIndex) grow(c *rowStore, number uint32) {
	s := &x.segments[number]
	old := segmentBuckets(&x.dir[s.low])
	moved, _ := movings.Get().(*rehashBuffer)
	defer movings.Put(moved)
	moved.collect(c, old)
	x.maxMoved = max(x.maxMoved, len(moved.rows))
	m := 2 * len(old)
	// Grow instead of splitting if the segment is small, or far deeper than the table's size explains. In that case the
	// ids were crafted to share hash bits, and a split would not separate them.
	if m <= segmentLines || int(s.depth) >= bits.Len(uint(c.n/segmentLines))+4 {
		in := make([]indexBucket, m)
		moved.distribute([2][]indexBucket{in}, 0)
		x.updateDirectory(number, in)
		return
	}
	if s.depth == x.depth {
		x.dir = append(x.dir, x.dir...)
		x.depth++
	}
	bit := uint32(1) << s.depth
	s.depth++
	other := indexSegment{depth: s.depth, low: s.low | bit}
	for _, h := range moved.hashes {
		other.n += int32(bits.OnesCount32(uint32(h) & bit))
	}
	s.n -= other.n
	x.segments = append(x.segments, other)
	s = &x.segments[number]
	pair := [2][]indexBucket{make([]indexBucket, max(segmentLines, bucketCountFor(s.n))), make([]indexBucket, max(segmentLines, bucketCountFor(other.n)))}
	hugepage.Advise(pair[0])
	hugepage.Advise(pair[1])
	moved.distribute(pair, bit)
	x.updateDirectory(number, pair[0])
	x.updateDirectory(uint32(len(x.segments)-1), pair[1])
}

// bucketCountFor returns the number of buckets (cache lines) to allocate for n rows. Their load is then a fifth below the
// load at which a segment must grow.
func bucketCountFor(n int32) int { return int(n)*10/(lineSlots*7) + 1 }

// rehashBuffer is a scratch buffer for the rows of a segment that is growing.
type rehashBuffer struct {
	rows   []uint32
	hashes []uint64
	used   []uint8 // number of entries in bucket i of new segment h, at index 2i+h
}

var movings = sync.Pool{New: func() any { return new(rehashBuffer) }}

// collect lists the rows in the given index buckets, and the hashes of their ids.
func (m *rehashBuffer) collect(c *rowStore, in []indexBucket) {
	rows, n := resizeSlice(m.rows, len(in)*lineSlots), 0
	for i := range in {
		l := &in[i]
		for e, row := range &l.Rows {
			rows[n] = row
			n += (int(l.tag(e)) + 255) >> 8 // counts the entry unless it is free, without an unpredictable branch
		}
	}
	m.rows, m.hashes = rows[:n], resizeSlice(m.hashes, n)
	// The ids are scattered in memory. This loop is short, so that the processor waits for many of them at once.
	cells, hashes := c.Cells, m.hashes
	for i, row := range m.rows {
		hashes[i] = idAt(cells.RowAddress(int(row)))
	}
	for i, id := range hashes {
		hashes[i] = tidemill.Mix(id)
	}
}

// distribute inserts the collected rows into empty segments: into to[1] if their hash has the given bit, and otherwise into to[0].
// It counts the entries of each bucket, which is faster than searching for a free one.
func (m *rehashBuffer) distribute(to [2][]indexBucket, bit uint32) {
	m.used = resizeSlice(m.used, 2*max(len(to[0]), len(to[1])))
	clear(m.used)
	for k, hash := range m.hashes {
		half := int((uint64(uint32(hash)&bit) + math.MaxUint32) >> 32)
		in := to[half]
		i := firstBucket(in, hash)
		for m.used[2*i+half] == lineSlots {
			in[i].Tags[1] += 1 << 32
			i = (i + 1) % len(in)
		}
		in[i].set(int(m.used[2*i+half]), hashTag(hash), m.rows[k])
		m.used[2*i+half]++
	}
}

// updateDirectory makes the directory entries of an index segment point to the given buckets.
func (x *rowIndex) updateDirectory(number uint32, in []indexBucket) {
	s := &x.segments[number]
	for i := int(s.low); i < len(x.dir); i += 1 << s.depth {
		x.dir[i] = bucketsAsKernelLines(in, number)
	}
}
