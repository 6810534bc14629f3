package rows

import (
	"encoding/binary"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
)

// AppendCompact appends the rows of rec to dst in the compact encoding of docs/format/stream-message.md. The schema must
// have passed Check.
//
// The encoding has one row after the other, and no metadata. It suits a few rows, for which the metadata of an Arrow
// message is many times larger than the values. The encodings of two batches can be concatenated.
func AppendCompact(dst []byte, rec arrow.RecordBatch) []byte {
	columns := rec.Columns()
	for row := range int(rec.NumRows()) {
		dst = appendNullableValues(dst, len(columns), func(k int) (arrow.Array, int) { return columns[k], row })
	}
	return dst
}

// appendNullableValues appends a validity bitmap for n values, and then the values that are not null. locate returns the
// array and the index of the k-th value.
func appendNullableValues(dst []byte, n int, locate func(k int) (arrow.Array, int)) []byte {
	bitmap := len(dst)
	dst = append(dst, make([]byte, (n+7)/8)...)
	for k := range n {
		if a, i := locate(k); a.IsValid(i) {
			bitutil.SetBit(dst[bitmap:], k)
			dst = appendCompactValue(dst, a, i)
		}
	}
	return dst
}

// appendCompactValue appends value i of a, which is not null.
func appendCompactValue(dst []byte, a arrow.Array, i int) []byte {
	switch a := a.(type) {
	case *array.Boolean:
		if a.Value(i) {
			return append(dst, 1)
		}
		return append(dst, 0)
	case *array.Int64:
		return binary.AppendVarint(dst, a.Value(i))
	case *array.Timestamp:
		return binary.AppendVarint(dst, int64(a.Value(i)))
	case *array.String:
		return appendWithLength(dst, a.Value(i))
	case *array.LargeString:
		return appendWithLength(dst, a.Value(i))
	case *array.Binary:
		return appendWithLength(dst, a.Value(i))
	case *array.LargeBinary:
		return appendWithLength(dst, a.Value(i))
	case *array.Struct:
		return appendNullableValues(dst, a.NumField(), func(k int) (arrow.Array, int) { return a.Field(k), i })
	case array.ListLike:
		from, to := a.ValueOffsets(i)
		dst = binary.AppendUvarint(dst, uint64(to-from))
		return appendNullableValues(dst, int(to-from), func(k int) (arrow.Array, int) { return a.ListValues(), int(from) + k })
	}
	width := a.DataType().(arrow.FixedWidthDataType).BitWidth() / 8
	at := (a.Data().Offset() + i) * width
	return append(dst, a.Data().Buffers()[1].Bytes()[at:at+width]...)
}

func appendWithLength[T string | []byte](dst []byte, value T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(value))), value...)
}
