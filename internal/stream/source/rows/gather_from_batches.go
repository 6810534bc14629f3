package rows

import (
	"fmt"
	"math"
	"slices"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// A RowRef names one row of one of several batches.
type RowRef struct{ Batch, Row int32 }

// GatherFromBatches copies the rows that refs name into one batch, which the caller releases. from must hold at least one batch.
// The batches may have different versions of a topic's schema; the result has the newest. If mem is nil, arrays are
// allocated on the Go heap.
func GatherFromBatches(from []arrow.RecordBatch, refs []RowRef, mem memory.Allocator) (arrow.RecordBatch, error) {
	return GatherColumns(from, refs, Columns{}, mem)
}

// Columns selects the columns that GatherColumns copies. The zero value selects all.
type Columns struct {
	// Unread names columns that have no values in the result, unless they are not nullable.
	Unread map[string]bool
	// Only, if it is not nil, lists the columns that the result has, in alphabetical order.
	Only []string
}

// GatherColumns is like GatherFromBatches, but copies only the selected columns.
func GatherColumns(from []arrow.RecordBatch, refs []RowRef, want Columns, mem memory.Allocator) (arrow.RecordBatch, error) {
	if mem == nil {
		mem = memory.DefaultAllocator
	}
	schema, mixed := from[0].Schema(), false
	for _, rec := range from[1:] {
		if s := rec.Schema(); s != schema && !Same(s, schema) {
			if _, err := mapTopicColumnsToSchema(s, schema); err == nil {
				schema = s
			}
			mixed = true
		}
	}
	if mixed {
		fit := NewSchemaConverter(schema, nil)
		from = slices.Clone(from)
		for i, rec := range from {
			fitted, err := fit.Fit(rec)
			if err != nil {
				return nil, err
			}
			defer fitted.Release()
			from[i] = fitted
		}
	}
	cols, same := make([]arrow.Array, 0, schema.NumFields()), make([]arrow.Array, len(from))
	defer func() { ReleaseAll(cols) }()
	var fields []arrow.Field
	g := gatherer{mem: Uncleared(mem), runs: runsOf(refs, len(from))}
	for c := range schema.NumFields() {
		f := schema.Field(c)
		if want.Only != nil {
			if _, found := slices.BinarySearch(want.Only, f.Name); !found {
				continue
			}
			fields = append(fields, f)
		}
		if f.Nullable && want.Unread[f.Name] {
			cols = append(cols, array.MakeArrayOfNull(memory.DefaultAllocator, f.Type, len(refs))) // it relies on cleared memory
			continue
		}
		for i, rec := range from {
			same[i] = rec.Column(c)
		}
		col, err := g.gatherColumn(same, refs)
		if err != nil {
			return nil, err
		}
		cols = append(cols, col)
	}
	if want.Only != nil {
		schema = arrow.NewSchema(fields, nil)
	}
	return array.NewRecordBatch(schema, cols, int64(len(refs))), nil
}

// gatherer holds the source buffers of the column being gathered, indexed by batch.
type gatherer struct {
	mem     memory.Allocator
	runs    []rowRun // the rows to prefetch; may be nil
	values  [][]byte
	sources []sourceTextBuffers
	bitmaps []sourceBitmap
}

// sourceBitmap is a bitmap to gather from. The bit of row i is at position (first + i) & mask.
type sourceBitmap struct {
	bytes       []byte
	first, mask uint32
}

var allOnes = []byte{0xff}

// sourceTextBuffers holds the data and offset buffers of a string or binary array.
type sourceTextBuffers struct {
	text    []byte
	offsets []int32
}

func (g *gatherer) gatherColumn(from []arrow.Array, refs []RowRef) (arrow.Array, error) {
	typ := from[0].DataType()
	var buffers []*memory.Buffer
	switch w, fixed := typ.(arrow.FixedWidthDataType); {
	case len(refs) == 0:
		return array.NewSlice(from[0], 0, 0), nil
	case typ.ID() == arrow.STRING || typ.ID() == arrow.BINARY:
		offsets, text, size, err := g.gatherVariableWidth(from, refs)
		if err != nil {
			return nil, err
		}
		buffers = []*memory.Buffer{nil, g.wrapBuffer(offsets), g.wrapBuffer(text)}
		buffers[2].ResizeNoShrink(size) // this only shortens the buffer's length; releasing it still frees the whole allocation
	case typ.ID() == arrow.LARGE_STRING || typ.ID() == arrow.LARGE_BINARY:
		offsets, text := g.gatherLargeStrings(from, refs)
		buffers = []*memory.Buffer{nil, g.wrapBuffer(offsets), g.wrapBuffer(text)}
	case typ.ID() == arrow.BOOL:
		buffers = []*memory.Buffer{nil, g.wrapBuffer(g.gatherBitmap(from, 1, refs))}
	case fixed && typ.ID() != arrow.DICTIONARY && w.BitWidth() > 0 && w.BitWidth()%8 == 0 && len(from[0].Data().Children()) == 0:
		buffers = []*memory.Buffer{nil, g.wrapBuffer(g.gatherFixedWidth(from, refs, w.BitWidth()/8))}
	default:
		return gatherNestedValues(from, refs)
	}
	nulls := 0
	if slices.ContainsFunc(from, func(a arrow.Array) bool { return a.NullN() > 0 }) {
		valid := g.gatherBitmap(from, 0, refs)
		buffers[0], nulls = g.wrapBuffer(valid), len(refs)-bitutil.CountSetBits(valid, 0, len(refs))
	}
	data := array.NewData(typ, len(refs), buffers, nil, nulls, 0)
	defer data.Release()
	for _, b := range buffers {
		if b != nil {
			b.Release()
		}
	}
	return array.MakeFromData(data), nil
}

// wrapBuffer wraps b, which g.mem allocated, in a buffer that frees b on its last release.
func (g *gatherer) wrapBuffer(b []byte) *memory.Buffer {
	return memory.NewBufferWithAllocator(b, g.mem)
}

// bufferBytes returns buffer i of an array; nil if the array has none.
func bufferBytes(data arrow.ArrayData, i int) []byte {
	if b := data.Buffers()[i]; b != nil {
		return b.Bytes()
	}
	return nil
}

// gatherBitmap gathers bits from the bitmap that each array has at index buffer. A missing bitmap counts as all ones.
func (g *gatherer) gatherBitmap(from []arrow.Array, buffer int, refs []RowRef) []byte {
	g.bitmaps = g.bitmaps[:0]
	for _, a := range from {
		s := sourceBitmap{bufferBytes(a.Data(), buffer), uint32(a.Data().Offset()), math.MaxUint32}
		if len(s.bytes) == 0 || buffer == 0 && a.NullN() == 0 {
			s = sourceBitmap{bytes: allOnes}
		}
		g.bitmaps = append(g.bitmaps, s)
	}
	src, out := g.bitmaps, g.mem.Allocate((len(refs)+7)/8)
	for i := range out {
		var eight byte
		for k, r := range refs[8*i : min(8*i+8, len(refs))] {
			s := &src[r.Batch]
			at := (s.first + uint32(r.Row)) & s.mask
			eight |= s.bytes[at>>3] >> (at & 7) & 1 << (k & 7)
		}
		out[i] = eight
	}
	return out
}

// gatherFixedWidth copies the values that refs select from a column of a fixed-width type. width is the size of a value in bytes.
func (g *gatherer) gatherFixedWidth(from []arrow.Array, refs []RowRef, width int) []byte {
	g.values = g.values[:0]
	for _, a := range from {
		g.values = append(g.values, bufferBytes(a.Data(), 1)[a.Data().Offset()*width:])
	}
	g.prefetchFixedWidth(width)
	src, dst := g.values, g.mem.Allocate(len(refs)*width)
	switch width {
	case 8:
		gatherValues[[8]byte](dst, src, refs)
	case 4:
		gatherValues[[4]byte](dst, src, refs)
	default:
		for k, r := range refs {
			copy(dst[k*width:(k+1)*width], src[r.Batch][int(r.Row)*width:])
		}
	}
	return dst
}

// gatherValues is the inner loop of gatherer.gatherFixedWidth, specialized for values of type T.
func gatherValues[T any](dst []byte, src [][]byte, refs []RowRef) {
	out := unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(dst))), len(refs))
	size := int(unsafe.Sizeof(out[0]))
	for k, r := range refs {
		out[k] = *(*T)(unsafe.Pointer(&src[r.Batch][int(r.Row)*size]))
	}
}

// gatherVariableWidth gathers variable-length values. It returns their offset buffer, their data buffer, and the number of bytes of
// the data buffer that are used.
func (g *gatherer) gatherVariableWidth(from []arrow.Array, refs []RowRef) (offsets, text []byte, size int, err error) {
	g.sources = g.sources[:0]
	for _, a := range from {
		data := a.Data()
		g.sources = append(g.sources, sourceTextBuffers{bufferBytes(data, 2), arrow.Int32Traits.CastFromBytes(bufferBytes(data, 1))[data.Offset():]})
	}
	g.prefetchVariableWidth()
	offsets, text = g.mem.Allocate(4*(len(refs)+1)), g.mem.Allocate(shortText*len(refs))
	ends := arrow.Int32Traits.CastFromBytes(offsets)
	ends[0], ends = 0, ends[1:len(refs)+1]
	for k := 0; ; k++ {
		var copied int
		copied, size = gatherShortTexts(text, size, ends[k:], g.sources, refs[k:])
		if k += copied; k == len(refs) {
			return offsets, text, size, nil
		}
		s := &g.sources[refs[k].Batch]
		value := s.text[s.offsets[refs[k].Row]:s.offsets[refs[k].Row+1]]
		if size+len(value) > math.MaxInt32 {
			return nil, nil, 0, fmt.Errorf("%d rows hold more than 2 GiB of text in one column: %w", len(refs), tidemill.ErrInvalid)
		}
		if size+len(value) > len(text) {
			text = g.mem.Reallocate(2*(size+len(value)), text)
		}
		size += copy(text[size:], value)
		ends[k] = int32(size)
	}
}

// shortText is the fixed length with which short values are copied. That is faster than a copy of variable length.
const shortText = 16

// gatherShortTexts is the inner loop of gatherer.gatherVariableWidth. It appends values to text[:size] and writes their
// ends, up to the first value that is long or near the end of a buffer. It returns their number and the new size. The
// loop calls no function, so that its variables stay in registers.
func gatherShortTexts(text []byte, size int, ends []int32, src []sourceTextBuffers, refs []RowRef) (copied, newSize int) {
	ends = ends[:len(refs)]
	dst, last := unsafe.Pointer(unsafe.SliceData(text)), min(len(text), math.MaxInt32)-shortText
	for k, r := range refs {
		s := &src[r.Batch]
		lo := int(s.offsets[r.Row])
		n := int(s.offsets[r.Row+1]) - lo
		if uint(n) > shortText || lo+shortText > len(s.text) || size > last {
			return k, size
		}
		*(*[shortText]byte)(unsafe.Add(dst, size)) = *(*[shortText]byte)(unsafe.Pointer(&s.text[lo]))
		size += n
		ends[k] = int32(size)
	}
	return len(refs), size
}

// gatherLargeStrings gathers variable-length values with 64-bit offsets, as pandas and Polars write them.
func (g *gatherer) gatherLargeStrings(from []arrow.Array, refs []RowRef) (offsets, text []byte) {
	starts, texts := make([][]int64, len(from)), make([][]byte, len(from))
	for i, a := range from {
		data := a.Data()
		starts[i], texts[i] = arrow.Int64Traits.CastFromBytes(bufferBytes(data, 1))[data.Offset():], bufferBytes(data, 2)
	}
	offsets = g.mem.Allocate(8 * (len(refs) + 1))
	ends := arrow.Int64Traits.CastFromBytes(offsets)
	ends[0] = 0
	for k, r := range refs {
		ends[k+1] = ends[k] + starts[r.Batch][r.Row+1] - starts[r.Batch][r.Row]
	}
	text = g.mem.Allocate(int(ends[len(refs)]))
	for k, r := range refs {
		copy(text[ends[k]:ends[k+1]], texts[r.Batch][starts[r.Batch][r.Row]:])
	}
	return offsets, text
}

// gatherNestedValues gathers values of nested types by concatenating slices of consecutive rows.
func gatherNestedValues(from []arrow.Array, refs []RowRef) (arrow.Array, error) {
	var parts []arrow.Array
	defer func() { ReleaseAll(parts) }()
	for len(refs) > 0 {
		first, n := refs[0], 1
		for n < len(refs) && refs[n] == (RowRef{first.Batch, first.Row + int32(n)}) {
			n++
		}
		parts, refs = append(parts, array.NewSlice(from[first.Batch], int64(first.Row), int64(first.Row)+int64(n))), refs[n:]
	}
	return array.Concatenate(parts, memory.DefaultAllocator)
}

// GatherFromArrays is like GatherFromBatches, for columns of one type.
func GatherFromArrays(from []arrow.Array, refs []RowRef) (arrow.Array, error) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "a", Type: from[0].DataType(), Nullable: true}}, nil)
	batches := make([]arrow.RecordBatch, len(from))
	for i, a := range from {
		batches[i] = array.NewRecordBatch(schema, []arrow.Array{a}, int64(a.Len()))
	}
	defer ReleaseAll(batches)
	all, err := GatherFromBatches(batches, refs, nil)
	if err != nil {
		return nil, err
	}
	defer all.Release()
	all.Column(0).Retain()
	return all.Column(0), nil
}
