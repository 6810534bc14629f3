package rows

import (
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// A Ref names one row of one of several batches.
type Ref struct{ Batch, Row int32 }

// Gather copies the rows that refs name into one batch on Go's heap, which the caller releases. from holds at least one batch.
// The batches may have different versions of a topic's schema; the result has the newest.
func Gather(from []arrow.RecordBatch, refs []Ref) (arrow.RecordBatch, error) {
	schema, mixed := from[0].Schema(), false
	for _, rec := range from[1:] {
		if s := rec.Schema(); s != schema && !Same(s, schema) {
			if _, err := match(s, schema); err == nil {
				schema = s
			}
			mixed = true
		}
	}
	if mixed {
		fit := NewFitter(schema, nil)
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
	cols, same := make([]arrow.Array, schema.NumFields()), make([]arrow.Array, len(from))
	defer ReleaseAll(cols)
	var g gatherer
	for c := range cols {
		for i, rec := range from {
			same[i] = rec.Column(c)
		}
		var err error
		if cols[c], err = g.column(same, refs); err != nil {
			return nil, err
		}
	}
	return array.NewRecordBatch(schema, cols, int64(len(refs))), nil
}

// gatherer holds the buffers of the source arrays of one column, by batch.
type gatherer struct {
	values  [][]byte
	offsets [][]int32
}

func (g *gatherer) column(from []arrow.Array, refs []Ref) (arrow.Array, error) {
	typ := from[0].DataType()
	var buffers []*memory.Buffer
	switch w, fixed := typ.(arrow.FixedWidthDataType); {
	case len(refs) == 0:
		return array.NewSlice(from[0], 0, 0), nil
	case typ.ID() == arrow.STRING || typ.ID() == arrow.BINARY:
		offsets, text, err := g.texts(from, refs)
		if err != nil {
			return nil, err
		}
		buffers = []*memory.Buffer{nil, memory.NewBufferBytes(offsets), memory.NewBufferBytes(text)}
	case typ.ID() == arrow.BOOL:
		bits := make([]byte, bitutil.BytesForBits(int64(len(refs))))
		for k, r := range refs {
			if data := from[r.Batch].Data(); bitutil.BitIsSet(data.Buffers()[1].Bytes(), data.Offset()+int(r.Row)) {
				bitutil.SetBit(bits, k)
			}
		}
		buffers = []*memory.Buffer{nil, memory.NewBufferBytes(bits)}
	case fixed && typ.ID() != arrow.DICTIONARY && w.BitWidth() > 0 && w.BitWidth()%8 == 0 && len(from[0].Data().Children()) == 0:
		buffers = []*memory.Buffer{nil, memory.NewBufferBytes(g.fixed(from, refs, w.BitWidth()/8))}
	default:
		return gatherSlices(from, refs)
	}
	nulls := 0
	if slices.ContainsFunc(from, func(a arrow.Array) bool { return a.NullN() > 0 }) {
		valid := make([]byte, bitutil.BytesForBits(int64(len(refs))))
		for k, r := range refs {
			if from[r.Batch].IsValid(int(r.Row)) {
				bitutil.SetBit(valid, k)
			} else {
				nulls++
			}
		}
		buffers[0] = memory.NewBufferBytes(valid)
	}
	data := array.NewData(typ, len(refs), buffers, nil, nulls, 0)
	defer data.Release()
	return array.MakeFromData(data), nil
}

// bytesOf returns buffer i of an array; nil if the array has none.
func bytesOf(data arrow.ArrayData, i int) []byte {
	if b := data.Buffers()[i]; b != nil {
		return b.Bytes()
	}
	return nil
}

// fixed gathers values of width bytes.
func (g *gatherer) fixed(from []arrow.Array, refs []Ref, width int) []byte {
	g.values = g.values[:0]
	for _, a := range from {
		g.values = append(g.values, bytesOf(a.Data(), 1)[a.Data().Offset()*width:])
	}
	src, dst := g.values, make([]byte, (len(refs)*width+7)&^7)[:len(refs)*width] // aligned to 8 bytes
	switch width {
	case 8:
		for k, r := range refs {
			*(*[8]byte)(dst[k*8:]) = *(*[8]byte)(src[r.Batch][int(r.Row)*8:])
		}
	case 4:
		for k, r := range refs {
			*(*[4]byte)(dst[k*4:]) = *(*[4]byte)(src[r.Batch][int(r.Row)*4:])
		}
	default:
		for k, r := range refs {
			copy(dst[k*width:(k+1)*width], src[r.Batch][int(r.Row)*width:])
		}
	}
	return dst
}

// texts gathers values of any length, and returns their offsets and their bytes.
func (g *gatherer) texts(from []arrow.Array, refs []Ref) (offsets, text []byte, err error) {
	g.values, g.offsets = g.values[:0], g.offsets[:0]
	for _, a := range from {
		data := a.Data()
		g.values = append(g.values, bytesOf(data, 2))
		g.offsets = append(g.offsets, arrow.Int32Traits.CastFromBytes(bytesOf(data, 1))[data.Offset():])
	}
	ends, size := make([]int32, len(refs)+1), 0
	for k, r := range refs {
		at := g.offsets[r.Batch][r.Row:]
		size += int(at[1] - at[0])
		ends[k+1] = int32(size)
	}
	if size > math.MaxInt32 {
		return nil, nil, fmt.Errorf("%d rows hold more than 2 GiB of text in one column: %w", len(refs), tidemill.ErrInvalid)
	}
	const short = 16 // a copy of this fixed length is faster than one of any length
	text = make([]byte, size+short)
	for k, r := range refs {
		src, lo, hi := g.values[r.Batch][g.offsets[r.Batch][r.Row]:], ends[k], ends[k+1]
		if hi-lo <= short && len(src) >= short {
			*(*[short]byte)(text[lo:]) = *(*[short]byte)(src)
		} else {
			copy(text[lo:hi], src)
		}
	}
	return arrow.Int32Traits.CastToBytes(ends), text[:size], nil
}

// gatherSlices joins runs of neighbouring rows; it serves the nested types.
func gatherSlices(from []arrow.Array, refs []Ref) (arrow.Array, error) {
	var parts []arrow.Array
	defer func() { ReleaseAll(parts) }()
	for len(refs) > 0 {
		first, n := refs[0], 1
		for n < len(refs) && refs[n] == (Ref{first.Batch, first.Row + int32(n)}) {
			n++
		}
		parts, refs = append(parts, array.NewSlice(from[first.Batch], int64(first.Row), int64(first.Row)+int64(n))), refs[n:]
	}
	return array.Concatenate(parts, memory.DefaultAllocator)
}
