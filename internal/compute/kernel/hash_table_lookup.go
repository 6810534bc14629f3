package kernel

import (
	"math/bits"
	"unsafe"
)

// This file implements the steps by which a hash table of rows looks up a block of ids. Each step prefetches the memory
// that the next one reads, so a block stalls once per step instead of once per id.
//
// The functions do not validate addresses: callers own the layout and must pass valid ones. The garbage collector does
// not see the pointers that they write. The lists of lines and weights must therefore be on the caller's stack, and the
// table must keep their targets alive.

// LineSlots is the number of rows that a Line can hold.
const LineSlots = 12

// Line is one cache line of a hash index of rows. Tags[0] holds the one-byte tags of slots 0 to 7, lowest byte first.
// The lower half of Tags[1] holds those of slots 8 to 11. Tag 0 marks a free slot. The upper half of Tags[1] is
// reserved for the caller.
type Line struct {
	Tags [2]uint64
	Rows [LineSlots]uint32
}

// Lines is an array of N cache lines of a hash index, starting at the address First. The field Number is reserved for
// the caller.
type Lines struct {
	First     *Line
	N, Number uint32
}

// HashFingerprintByte returns the tag of a hash: the lowest byte of its upper half, or 1 where that is 0.
func HashFingerprintByte(hash uint64) uint8 {
	t := uint8(hash >> 32)
	return t + uint8((uint16(t)-1)>>15)
}

// HashToCacheLine returns the index, among n lines, at which the lookup of a hash starts. It uses the hash's lower half.
func HashToCacheLine(hash uint64, n int) int { return int(uint64(uint32(hash)) * uint64(n) >> 32) }

// AddressForHash returns the cache line of the index at which the lookup of a hash starts.
func (l *Lines) AddressForHash(hash uint64) *Line {
	return (*Line)(unsafe.Add(unsafe.Pointer(l.First), HashToCacheLine(hash, int(l.N))*LineBytes))
}

// ProbeLines finds, for each hash, the cache line of the index at which its lookup starts. The hash's lowest bits
// select an entry of the directory dir, whose length must be a power of two.
func ProbeLines(lines []*Line, dir []Lines, hashes []uint64) {
	checkLen("ProbeLines", len(lines), len(hashes))
	if len(hashes) > 0 {
		probeLinesAt(lines, dir, hashes)
	}
}

// ProbeRows searches the cache line lines[i] for the first slot with the tag of hashes[i]. It sets rows[i] to that
// slot's row, or to -1 if no tag matches.
func ProbeRows(rows []int32, lines []*Line, hashes []uint64) {
	checkLen("ProbeRows", len(rows), len(hashes))
	checkLen("ProbeRows", len(lines), len(hashes))
	if len(hashes) > 0 {
		probeRowsAt(rows, lines, hashes)
	}
}

// Cells is the storage of rows. Each chunk holds 1<<Shift cells, and each cell has the size Bytes.
type Cells struct {
	Chunks []unsafe.Pointer
	Shift  uint // log2 of the cells per chunk; must be less than 64
	Bytes  int
}

// RowAddress returns the address of a row's cell.
func (c *Cells) RowAddress(row int) unsafe.Pointer {
	shift := c.Shift & 63 // masking lets the compiler omit its check for large shifts
	return unsafe.Add(c.Chunks[row>>shift], (row&(1<<shift-1))*c.Bytes)
}

// ProbeCells finds the address of each row's weights, or nil for a negative row. A cell holds the row's id followed by
// its weights. size is the number of bytes to prefetch from each cell.
func ProbeCells(weights []*float32, c *Cells, rows []int32, size int) {
	checkLen("ProbeCells", len(weights), len(rows))
	if len(rows) == 0 || len(c.Chunks) == 0 {
		clear(weights)
		return
	}
	probeCellsAt(weights, c, rows, size)
}

// ParameterRowID returns the id that precedes the weights in a cell.
func ParameterRowID(weights *float32) uint64 {
	id := (*[2]uint32)(unsafe.Add(unsafe.Pointer(weights), -8))
	return uint64(id[0]) | uint64(id[1])<<32
}

// IndexSet is a set of indexes into a block of at most 64 ids. Bit i stands for index i.
type IndexSet uint64

// AllIndexes returns the set of the indexes below n. It panics if n exceeds 64.
func AllIndexes(n int) IndexSet { return ^IndexSet(0) >> (64 - n) }

// First returns the lowest index in s, or 64 if s is empty.
func (s IndexSet) First() int { return bits.TrailingZeros64(uint64(s)) }

// Rest returns s without its lowest index.
func (s IndexSet) Rest() IndexSet { return s & (s - 1) }

// ProbeWeights copies each id's dim weights to dst [len(ids) × dim], for at most 64 ids. It skips the ids whose weights
// pointer is nil or belongs to another id, and returns their indexes.
func ProbeWeights(dst []float32, dim int, weights []*float32, ids []uint64) IndexSet {
	checkLen("ProbeWeights", len(weights), len(ids))
	checkLen("ProbeWeights", len(dst), len(ids)*dim)
	all := AllIndexes(len(ids))
	if len(dst) == 0 {
		return all
	}
	return probeWeightsAt(dst, dim, weights, ids)
}

// ProbeMarked checks that at most 64 ids were found and are marked. It returns the indexes of the ids whose weights are nil
// or belong to another id, or whose row is not set in the bitmap marks (lowest bit first).
func ProbeMarked(weights []*float32, ids []uint64, rows []int32, marks []uint64) IndexSet {
	checkLen("ProbeMarked", len(weights), len(ids))
	checkLen("ProbeMarked", len(rows), len(ids))
	if all := AllIndexes(len(ids)); all == 0 || len(marks) == 0 {
		return all
	}
	return probeMarkedAt(weights, ids, rows, marks)
}

const (
	low7  = 0x7f7f7f7f7f7f7f7f
	every = 0x0101010101010101
	half  = 1<<32 - 1
)

// Match returns the slots of l that have the given tag, as a bit set. Bit 8·i+7 of lo stands for slot i, and bit 8·i+7
// of hi for slot 8+i.
func (l *Line) Match(tag uint8) (lo, hi uint64) {
	b := uint64(tag) * every
	lo, hi = l.Tags[0]^b, l.Tags[1]^b|^uint64(half)
	// A byte is 0 exactly if its top bit is clear and adding 0x7f to its lower seven bits does not carry into the top
	// bit.
	return ^((lo&low7 + low7) | lo | low7), ^((hi&low7 + low7) | hi | low7)
}

func probeLines(lines []*Line, dir []Lines, hashes []uint64) {
	for i, h := range hashes {
		lines[i] = dir[h&uint64(len(dir)-1)].AddressForHash(h)
	}
}

func probeRows(rows []int32, lines []*Line, hashes []uint64) {
	for i, h := range hashes {
		l := lines[i]
		lo, hi := l.Match(HashFingerprintByte(h))
		switch {
		case lo != 0:
			rows[i] = int32(l.Rows[bits.TrailingZeros64(lo)>>3])
		case hi != 0:
			rows[i] = int32(l.Rows[8+bits.TrailingZeros64(hi)>>3])
		default:
			rows[i] = -1
		}
	}
}

func probeCells(weights []*float32, c *Cells, rows []int32) {
	for i, row := range rows {
		weights[i] = nil
		if row >= 0 {
			weights[i] = (*float32)(unsafe.Add(c.RowAddress(int(row)), 8))
		}
	}
}

func probeWeights(dst []float32, dim int, weights []*float32, ids []uint64) (missed IndexSet) {
	for i, id := range ids {
		if weights[i] == nil || ParameterRowID(weights[i]) != id {
			missed |= 1 << i
			continue
		}
		copy(dst[i*dim:(i+1)*dim], unsafe.Slice(weights[i], dim))
	}
	return missed
}

func probeMarked(weights []*float32, ids []uint64, rows []int32, marks []uint64) (missed IndexSet) {
	for i, id := range ids {
		row := int(rows[i])
		found := weights[i] != nil && ParameterRowID(weights[i]) == id
		if !found || row>>6 >= len(marks) || marks[row>>6]>>(row&63)&1 == 0 {
			missed |= 1 << i
		}
	}
	return missed
}
