package rows

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// Size returns an upper bound on the number of bytes that AppendIPCMessage produces for rows.
func Size(rows arrow.RecordBatch) int {
	n := 256
	for _, c := range rows.Columns() {
		n += encodedArraySize(c)
	}
	return n
}

func pad8(n int) int { return (n + 7) &^ 7 }

// encodedArraySize returns the size of an array's buffers, padded to 8 bytes, plus their metadata. It adds 64 bytes per
// buffer, which the Arrow writer may leave untrimmed.
func encodedArraySize(a arrow.Array) int {
	const perBuffer = 16 + 64
	n := a.Len()
	size := 16 + 2*perBuffer
	if a.NullN() > 0 {
		size += pad8((n + 7) / 8)
	}
	switch a := a.(type) {
	case *array.Boolean:
		size += pad8((n + 7) / 8)
	case array.BinaryLike:
		width := 4
		switch a.DataType().ID() {
		case arrow.LARGE_STRING, arrow.LARGE_BINARY:
			width = 8
		}
		size += perBuffer + pad8((n+1)*width)
		if n > 0 {
			size += pad8(len(a.ValueBytes()))
		}
	case array.ListLike:
		values := a.ListValues()
		var lo, hi int64
		if n > 0 {
			lo, _ = a.ValueOffsets(0)
			_, hi = a.ValueOffsets(n - 1)
		}
		size += pad8((n + 1) * 8)
		child := array.NewSlice(values, lo, hi)
		size += encodedArraySize(child)
		child.Release()
	case *array.Struct:
		for i := range a.NumField() {
			size += encodedArraySize(a.Field(i))
		}
	default:
		if w, ok := a.DataType().(arrow.FixedWidthDataType); ok {
			size += pad8(n * w.BitWidth() / 8)
		}
	}
	return size
}

// Split divides rows, in order, into pieces whose Size is at most maxBytes. A single row larger than maxBytes becomes
// its own piece, so that the stream reports the error. The caller releases the pieces; rows is unchanged.
func Split(rows arrow.RecordBatch, maxBytes int) []arrow.RecordBatch {
	if rows.NumRows() == 0 {
		return nil
	}
	size := Size(rows)
	if size <= maxBytes || rows.NumRows() == 1 {
		rows.Retain()
		return []arrow.RecordBatch{rows}
	}
	// Split into equal row counts, then check each piece again, because rows differ in size.
	pieces := int64(size/maxBytes + 1)
	step := max(1, (rows.NumRows()+pieces-1)/pieces)
	if step == rows.NumRows() {
		step = (step + 1) / 2
	}
	var out []arrow.RecordBatch
	for at := int64(0); at < rows.NumRows(); at += step {
		part := rows.NewSlice(at, min(at+step, rows.NumRows()))
		out = append(out, Split(part, maxBytes)...)
		part.Release()
	}
	return out
}
