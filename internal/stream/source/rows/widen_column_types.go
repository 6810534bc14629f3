package rows

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// CanWiden reports whether a column of the first type may be converted to the second type without changing the meaning of
// its values. Integers and float32 widen to float64, small integers to int64, and dates to timestamps. A list widens
// as its elements do. Integers beyond 2⁵³ lose digits as float64, so the caller must check the column's values.
func CanWiden(from, to arrow.DataType) bool {
	switch to.ID() {
	case arrow.FLOAT64:
		return arrow.IsInteger(from.ID()) || from.ID() == arrow.FLOAT32
	case arrow.INT64:
		return arrow.IsInteger(from.ID()) && from.ID() != arrow.INT64 && from.ID() != arrow.UINT64
	case arrow.TIMESTAMP:
		return from.ID() == arrow.DATE32
	case arrow.LIST, arrow.LARGE_LIST, arrow.FIXED_SIZE_LIST:
		if from.ID() != to.ID() {
			return false
		}
		if fixed, ok := from.(*arrow.FixedSizeListType); ok && fixed.Len() != to.(*arrow.FixedSizeListType).Len() {
			return false
		}
		narrow, wide := from.(arrow.ListLikeType).ElemField(), to.(arrow.ListLikeType).ElemField()
		return (wide.Nullable || !narrow.Nullable) && CanWiden(narrow.Type, wide.Type)
	}
	return false
}

// CommonType returns the type that holds the values of both a and b, given CanWiden, or nil if there is none.
func CommonType(a, b arrow.DataType) arrow.DataType {
	for _, t := range []arrow.DataType{a, b, arrow.PrimitiveTypes.Int64, arrow.PrimitiveTypes.Float64} {
		if (arrow.TypeEqual(a, t) || CanWiden(a, t)) && (arrow.TypeEqual(b, t) || CanWiden(b, t)) {
			return t
		}
	}
	return nil
}

// FirstInexactInteger returns the first integer beyond 2⁵³ in an array of integers or of lists of them, or 0.
func FirstInexactInteger(a arrow.Array) int64 {
	switch a := a.(type) {
	case array.ListLike:
		return FirstInexactInteger(a.ListValues())
	case *array.Int64:
		for i, v := range a.Int64Values() {
			if a.IsValid(i) && (v > 1<<53 || v < -1<<53) {
				return v
			}
		}
	}
	return 0
}

// widenArray returns a copy of the array converted to the wider type to. The caller releases it.
func widenArray(a arrow.Array, to arrow.DataType, mem memory.Allocator) arrow.Array {
	if list, ok := a.(array.ListLike); ok {
		elements := widenArray(list.ListValues(), to.(arrow.ListLikeType).Elem(), mem)
		defer elements.Release()
		d := a.Data()
		data := array.NewData(to, d.Len(), d.Buffers(), []arrow.ArrayData{elements.Data()}, d.NullN(), d.Offset())
		defer data.Release()
		return array.MakeFromData(data)
	}
	n := a.Len()
	b := array.NewBuilder(mem, to)
	defer b.Release()
	b.Reserve(n)
	whole := int64ValueFunc(a)
	for i := range n {
		if a.IsNull(i) {
			b.AppendNull()
			continue
		}
		switch b := b.(type) {
		case *array.Float64Builder:
			if f, ok := a.(*array.Float32); ok {
				b.Append(float64(f.Value(i)))
			} else if u, ok := a.(*array.Uint64); ok {
				b.Append(float64(u.Value(i)))
			} else {
				b.Append(float64(whole(i)))
			}
		case *array.Int64Builder:
			b.Append(whole(i))
		case *array.TimestampBuilder:
			at, _ := arrow.TimestampFromTime(a.(*array.Date32).Value(i).ToTime(), to.(*arrow.TimestampType).Unit)
			b.Append(at)
		}
	}
	return b.NewArray()
}

// int64ValueFunc returns a function that reads the values of an integer array as int64, or nil for other arrays and for
// uint64.
func int64ValueFunc(a arrow.Array) func(i int) int64 {
	switch a := a.(type) {
	case *array.Int64:
		return a.Value
	case *array.Int32:
		return func(i int) int64 { return int64(a.Value(i)) }
	case *array.Int16:
		return func(i int) int64 { return int64(a.Value(i)) }
	case *array.Int8:
		return func(i int) int64 { return int64(a.Value(i)) }
	case *array.Uint32:
		return func(i int) int64 { return int64(a.Value(i)) }
	case *array.Uint16:
		return func(i int) int64 { return int64(a.Value(i)) }
	case *array.Uint8:
		return func(i int) int64 { return int64(a.Value(i)) }
	}
	return nil
}
