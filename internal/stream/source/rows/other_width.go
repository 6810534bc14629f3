package rows

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// DifferInWidth reports whether two types differ, but only in how Arrow lays out the same values: in the width of the offsets of
// text, binary values and lists, or in the name and nullability of a list's elements.
func DifferInWidth(a, b arrow.DataType) bool {
	return !arrow.TypeEqual(a, b) && arrow.TypeEqual(withNarrowOffsets(a), withNarrowOffsets(b))
}

func withNarrowOffsets(t arrow.DataType) arrow.DataType {
	switch t := t.(type) {
	case *arrow.LargeStringType:
		return arrow.BinaryTypes.String
	case *arrow.LargeBinaryType:
		return arrow.BinaryTypes.Binary
	case *arrow.ListType:
		return arrow.ListOf(withNarrowOffsets(t.Elem()))
	case *arrow.LargeListType:
		return arrow.ListOf(withNarrowOffsets(t.Elem()))
	case *arrow.FixedSizeListType:
		return arrow.FixedSizeListOf(t.Len(), withNarrowOffsets(t.Elem()))
	}
	return t
}

// WithWidthsOf returns rec with the types of target in those columns that differ from them only in width. The caller releases the
// result, and still owns rec. It returns tidemill.ErrInvalid if a column's values do not fit.
func WithWidthsOf(target *arrow.Schema, rec arrow.RecordBatch) (arrow.RecordBatch, error) {
	fields, columns := rec.Schema().Fields(), make([]arrow.Array, rec.NumCols())
	defer ReleaseAll(columns)
	changed := false
	for i, f := range fields {
		if at := target.FieldIndices(f.Name); len(at) > 0 && DifferInWidth(f.Type, target.Field(at[0]).Type) {
			fields[i].Type, changed = target.Field(at[0]).Type, true
		}
		data := withOffsetsOf(fields[i].Type, rec.Column(i).Data())
		if data == nil {
			return nil, tidemill.Invalid("the values of column %q do not fit type %s", "write them to another topic", f.Name, fields[i].Type)
		}
		columns[i] = array.MakeFromData(data)
		data.Release()
	}
	if !changed {
		return Retained(rec), nil
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rec.NumRows()), nil
}

// withOffsetsOf returns d as type t, sharing its values. It returns nil if an offset or a null does not fit. The caller releases the result.
func withOffsetsOf(t arrow.DataType, d arrow.ArrayData) arrow.ArrayData {
	if arrow.TypeEqual(t, d.DataType()) {
		d.Retain()
		return d
	}
	buffers := append([]*memory.Buffer(nil), d.Buffers()...)
	if t.ID() != d.DataType().ID() && buffers[1] != nil {
		if t.Layout().Buffers[1].ByteWidth == arrow.Int64SizeBytes {
			buffers[1] = convertOffsets[int32, int64](buffers[1], math.MaxInt64)
		} else if buffers[1] = convertOffsets[int64, int32](buffers[1], math.MaxInt32); buffers[1] == nil {
			return nil
		}
	}
	var children []arrow.ArrayData
	if list, ok := t.(arrow.ListLikeType); ok {
		elements := withOffsetsOf(list.Elem(), d.Children()[0])
		if elements == nil {
			return nil
		}
		defer elements.Release()
		if !list.ElemField().Nullable && elements.NullN() > 0 {
			return nil
		}
		children = append(children, elements)
	}
	return array.NewData(t, d.Len(), buffers, children, d.NullN(), d.Offset())
}

// convertOffsets returns the offsets in b with another width, or nil if one exceeds most.
func convertOffsets[From, To int32 | int64](b *memory.Buffer, most int64) *memory.Buffer {
	from := arrow.GetData[From](b.Bytes())
	to := make([]To, len(from))
	for i, offset := range from {
		if int64(offset) > most {
			return nil
		}
		to[i] = To(offset)
	}
	return memory.NewBufferBytes(arrow.GetBytes(to))
}
