package cuda

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// uploadSection is a byte range within a batch's upload buffer.
type uploadSection struct {
	at, bytes int64
}

// batch describes the layout of one batch's data in the upload buffer.
type batch struct {
	numbers, values, offsets, owner uploadSection
	labels, weights, keys           uploadSection
	// The sections fields and slots upload stepper.fields, which lists the embedded fields, and stepper.slots, which
	// maps each field to its position in that list.
	slots, fields uploadSection
	tables        []table
	single        bool // true if each field of each example has exactly one id
	end           int64
}

// table locates one embedding table's data in the upload buffer. For the backward pass, the batch's ids are grouped by
// table row. table.order lists the ids' positions in the batch, row by row. table.parts divides that list into ranges
// that each belong to one row. table.wholes lists the rows that have several such ranges.
type table struct {
	rows, index, order, parts, wholes uploadSection
	starts                            []int32 // for each table row, the position in table.order at which the row's ids begin
	counts                            struct{ parts, wholes, partial int }
}

// idRangeOfRow is a range of ids that share a row. Its layout matches the struct in kernels.cu.
type idRangeOfRow struct{ row, from, to, part int32 }

// longest is the maximum number of ids in a part. The gradients of a very frequent row are thus summed by several
// thread blocks.
const longest = 256

// gap is the minimum padding between sections, in bytes. The padding is filled with 0xff, which is neither a valid
// float nor a valid index, because no kernel may read it.
const gap = 256

func (b *batch) reserveUploadSection(bytes int) uploadSection {
	s := uploadSection{b.end, int64(bytes)}
	b.end = (b.end + s.bytes + 2*gap - 1) / gap * gap
	return s
}

// layOutUploadSections computes the position of each section. It groups ids by row only if learn is true.
func (b *batch) layOutUploadSections(s *stepper, in *engine.Inputs, look []engine.Lookup, p *engine.Params, evaluate, learn bool) {
	*b = batch{tables: b.tables[:0:cap(b.tables)]}
	b.single = len(in.IDs) == in.N*in.Fields
	for i, at := range in.Offsets {
		if int(at) != i {
			b.single = false
			break
		}
	}
	b.numbers = b.reserveUploadSection(4 * len(in.Dense))
	b.values = b.reserveUploadSection(4 * len(in.Values))
	if !b.single {
		b.offsets = b.reserveUploadSection(4 * len(in.Offsets))
		if learn {
			b.owner = b.reserveUploadSection(4 * len(in.IDs))
		}
	}
	if evaluate {
		b.labels, b.weights = b.reserveUploadSection(4*in.N), b.reserveUploadSection(4*len(in.Weights))
	}
	if learn && s.usesDropout() {
		b.keys = b.reserveUploadSection(8 * in.N)
	}
	b.slots, b.fields = b.reserveUploadSection(4*in.Fields), b.reserveUploadSection(4*in.Fields)
	for len(s.starts) < len(look) {
		s.starts = append(s.starts, nil)
	}
	for t := range look {
		x := table{rows: b.reserveUploadSection(4 * len(p.Rows[t])), index: b.reserveUploadSection(4 * len(in.IDs))}
		if learn {
			x.starts = x.countIDsPerRow(s.starts[t], look[t].Index, len(look[t].Unique))
			s.starts[t] = x.starts
			x.order = b.reserveUploadSection(4 * len(in.IDs))
			x.parts, x.wholes = b.reserveUploadSection(16*x.counts.parts), b.reserveUploadSection(16*x.counts.wholes)
		}
		b.tables = append(b.tables, x)
	}
}

// countIDsPerRow counts the ids of each row, and from that computes where each row's ids begin.
func (x *table) countIDsPerRow(starts, index []int32, rows int) []int32 {
	if cap(starts) < rows+2 {
		starts = make([]int32, rows+2+rows/4)
	}
	starts = starts[:rows+2]
	clear(starts)
	counts := starts[2:]
	for _, r := range index {
		if r >= 0 {
			counts[r]++
		}
	}
	for r, n := range counts {
		parts := int(n+longest-1) / longest
		x.counts.parts += parts
		if parts > 1 {
			x.counts.wholes++
			x.counts.partial += parts
		}
		counts[r] += starts[r+1]
	}
	return starts
}

// groupIDsByRow groups the batch's ids by table row, and writes the result to the upload buffer (x.order, x.parts and
// x.wholes). On entry, x.starts[r+1] is the position at which the ids of row r begin; on return, x.starts[r] is.
func (x *table) groupIDsByRow(memory []byte, index []int32) {
	order := castBytes[int32](x.order.of(memory))
	next := x.starts[1:]
	for j, r := range index {
		if r >= 0 {
			order[next[r]] = int32(j)
			next[r]++
		}
	}
	parts, wholes := castBytes[idRangeOfRow](x.parts.of(memory))[:0], castBytes[idRangeOfRow](x.wholes.of(memory))[:0]
	partial := int32(0)
	for r := range len(x.starts) - 2 {
		from, to := x.starts[r], x.starts[r+1]
		if to-from <= longest {
			if to > from {
				parts = append(parts, idRangeOfRow{int32(r), from, to, -1})
			}
			continue
		}
		first := partial
		for ; from < to; from += longest {
			parts = append(parts, idRangeOfRow{int32(r), from, min(to, from+longest), partial})
			partial++
		}
		wholes = append(wholes, idRangeOfRow{int32(r), first, partial, -1})
	}
}

// of returns the section's bytes within the upload buffer.
func (s uploadSection) of(memory []byte) []byte { return memory[s.at : s.at+s.bytes] }

// copyToUploadBuffer copies a batch into memory, in the layout that layOutUploadSections computed.
func (b *batch) copyToUploadBuffer(s *stepper, memory []byte, in *engine.Inputs, look []engine.Lookup, p *engine.Params, learn bool) {
	at := int64(0) // all bytes before this offset have been written
	begin := func(x uploadSection) []byte {
		for ; at < x.at; at++ {
			memory[at] = 0xff
		}
		at = max(at, x.at+x.bytes)
		return x.of(memory)
	}
	copy(bytesAsFloats(begin(b.numbers)), in.Dense)
	copy(bytesAsFloats(begin(b.values)), in.Values)
	copy(castBytes[int32](begin(b.offsets)), in.Offsets)
	owner := castBytes[int32](begin(b.owner))
	if len(owner) > 0 {
		for field := range in.N * in.Fields {
			for j := in.Offsets[field]; j < in.Offsets[field+1]; j++ {
				owner[j] = int32(field)
			}
		}
	}
	copy(bytesAsFloats(begin(b.labels)), in.Labels)
	copy(bytesAsFloats(begin(b.weights)), in.Weights)
	copy(castBytes[uint64](begin(b.keys)), in.Keys)
	copy(castBytes[int32](begin(b.slots)), s.slots)
	copy(castBytes[int32](begin(b.fields)), s.fields)
	for t := range b.tables {
		x := &b.tables[t]
		copy(bytesAsFloats(begin(x.rows)), p.Rows[t])
		copy(castBytes[int32](begin(x.index)), look[t].Index)
		if learn {
			begin(x.order)
			begin(x.parts)
			begin(x.wholes)
			x.groupIDsByRow(memory, look[t].Index)
		}
	}
	begin(uploadSection{at: b.end})
}
